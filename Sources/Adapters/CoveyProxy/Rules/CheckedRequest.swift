internal import CoveyModel
internal import NIOHTTP1

/// A guest's request that the rules allow, in the form in which the server gets it.
struct CheckedRequest {
    struct Refusal: Error {
        let status: HTTPResponseStatus
        let reason: String
        var name: String?
    }

    /// With these, some servers act on another method, path or host than the one that was checked.
    private static let overrides = [
        "x-http-method-override", "x-http-method", "x-method-override", "x-original-url", "x-rewrite-url",
        "x-forwarded-host",
    ]

    private(set) var head: HTTPRequestHead
    /// Nil if it has no `Host`.
    let name: String?
    /// The path and the query.
    let target: String
    let secrets: SecretSubstitution

    /// - Parameter verifiedName: The name that the guest has asked for and the server has proved; nil without TLS.
    init(_ request: HTTPRequestHead, on route: Route, verifiedName: String?) throws(Refusal) {
        head = request
        let hosts = request.headers["host"]
        name = hosts.first.flatMap { Self.name(of: $0[...]) }
        guard hosts.count == (name == nil ? 0 : 1), let target = Self.target(of: request, host: name),
            head.headers.normalizeFraming(head.version)
        else {
            throw Refusal(status: .badRequest, reason: "the request is ambiguous", name: name)
        }
        self.target = target
        if let verifiedName, name != verifiedName {
            throw Refusal(
                status: .misdirectedRequest, reason: "Host is not the TLS server name \(verifiedName)", name: name)
        }
        guard route.allows(method: request.method.rawValue, target: target, to: name, isTLS: verifiedName != nil) else {
            throw Refusal(
                status: .forbidden, reason: "no egress rule allows this \(request.method.rawValue) request", name: name)
        }
        if !route.allowsAll(to: name) { for header in Self.overrides { head.headers.remove(name: header) } }
        // The requests after such an upgrade could not be checked.
        let protocols = head.headers[canonicalForm: "upgrade"].map { $0.lowercased() }
        if protocols.contains(where: { ["h2", "http", "tls"].contains(where: $0.hasPrefix) }) {
            head.headers.remove(name: "upgrade")
        }
        // The response to TRACE is the request.
        var secrets = SecretSubstitution(route, server: request.method == .TRACE ? nil : verifiedName)
        secrets.apply(to: &head.headers)
        self.secrets = secrets
    }

    /// A server that ignores such a body reads it as a request, which could take in the next one with its secrets.
    var hasUnexpectedBody: Bool {
        ![.POST, .PUT, .PATCH].contains(head.method)
            && (head.headers.contains(name: "transfer-encoding")
                || head.headers.first(name: "content-length") ?? "0" != "0")
    }

    /// Whether a changed route would allow it too, with the same secrets.
    func isAllowed(on route: Route, isTLS: Bool) -> Bool {
        route.allows(method: head.method.rawValue, target: target, to: name, isTLS: isTLS)
            && !secrets.isRevoked(on: route)
    }

    private static func name(of authority: Substring) -> String? {
        let bytes = authority.utf8
        let isBracketed = bytes.first == UInt8(ascii: "[")
        let host =
            isBracketed
            ? bytes.dropFirst().prefix { $0 != UInt8(ascii: "]") } : bytes.prefix { $0 != UInt8(ascii: ":") }
        let port = bytes[host.endIndex...].dropFirst(isBracketed ? 2 : 1)
        return port.allSatisfy { (48...57).contains($0) } ? hostName(host) : nil
    }

    /// Nil for CONNECT, and for a URL that names another host.
    private static func target(of request: HTTPRequestHead, host: String?) -> String? {
        let uri = request.uri
        guard request.method != .CONNECT else { return nil }
        if uri.utf8.first == UInt8(ascii: "/") || uri == "*" { return uri }
        guard let host, let scheme = ["http://", "https://"].first(where: uri.hasPrefix) else { return nil }
        let authority = uri.dropFirst(scheme.count).prefix { $0 != "/" }
        return name(of: authority) == host ? "/" + uri[authority.endIndex...].dropFirst() : nil
    }
}

extension HTTPHeaders {
    /// Spells the transfer coding as NIO's encoders expect. Returns false if they would frame the body differently.
    mutating func normalizeFraming(_ version: HTTPVersion) -> Bool {
        let codings = self["transfer-encoding"]
        if codings.isEmpty { return true }
        guard codings.map({ $0.lowercased() }) == ["chunked"], version == .http1_1, !contains(name: "content-length")
        else { return false }
        replaceOrAdd(name: "Transfer-Encoding", value: "chunked")
        return true
    }
}
