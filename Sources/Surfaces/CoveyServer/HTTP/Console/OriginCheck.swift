internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// Refuses requests that a page of another site has a browser send.
struct OriginCheck: Sendable {
    /// From `api.names`.
    let names: [String]

    func check(_ exchange: HTTPExchange) throws(Problem) {
        // Whoever controls a DNS name can point it at this host, and so make it their page's own origin.
        let host = exchange.host.name
        guard IPAddress(host) != nil || host == "localhost" || names.contains(where: { $0.lowercased() == host }) else {
            throw Problem(
                .misdirectedRequest, "this daemon is not known as \"\(host.prefix(64))\"",
                remedy: "use its IP address, or add the name to api.names")
        }
        guard let origin = exchange.headers[.origin]?.lowercased() else { return }
        let own = exchange.head.authority?.lowercased() ?? ""
        // A proxy may add TLS in front of a listener on loopback.
        guard origin == "https://\(own)" || !exchange.isTLS && origin == "http://\(own)" else {
            throw Problem(
                .forbidden, "requests from other origins are not allowed",
                remedy: "a reverse proxy must pass on the Host header, with its port", code: .denied)
        }
    }
}

extension HTTPExchange {
    /// The parts of the `Host` header, in lower case.
    var host: (name: String, port: UInt16?) {
        let text = head.authority?.lowercased() ?? ""
        let colon = text.hasSuffix("]") ? nil : text.lastIndex(of: ":")
        let name = text[..<(colon ?? text.endIndex)]
        return (name.filter { $0 != "[" && $0 != "]" }, colon.flatMap { UInt16(text[$0...].dropFirst()) })
    }
}
