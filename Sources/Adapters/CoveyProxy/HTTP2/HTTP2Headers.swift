internal import NIOHPACK
internal import NIOHTTP1

// A request of HTTP/2 is checked in the form of HTTP/1, so that both have one set of guards.

extension HTTPRequestHead {
    /// A server that passes requests on in HTTP/1 could find a second request in what this refuses.
    init(http2 headers: HPACKHeaders, isTLS: Bool) throws(CheckedRequest.Refusal) {
        guard let method = headers.first(name: ":method"), let path = headers.first(name: ":path"),
            headers.first(name: ":scheme") == (isTLS ? "https" : "http"),
            path.utf8.first == UInt8(ascii: "/") || path == "*",
            (method + path).utf8.allSatisfy({ $0 > 32 && $0 != 127 }),
            headers.allSatisfy({ $0.name.utf8.allSatisfy { $0 > 32 } && HPACKHeaders.isPlain($0.value) })
        else { throw CheckedRequest.Refusal(status: .badRequest, reason: "the request is ambiguous") }
        var fields = HTTPHeaders(headers.filter { !$0.name.hasPrefix(":") }.map { ($0.name, $0.value) })
        if let authority = headers.first(name: ":authority"), fields["host"] != [authority] {
            fields.add(name: "host", value: authority)
        }
        self.init(version: .http2, method: HTTPMethod(rawValue: method), uri: path, headers: fields)
    }
}

extension HPACKHeaders {
    /// The reverse of ``NIOHTTP1/HTTPRequestHead/init(http2:isTLS:)``.
    init(_ head: HTTPRequestHead, replacing original: HPACKHeaders) {
        self.init(original.filter { $0.name.hasPrefix(":") }.map { ($0.name, $0.value) })
        let sent = Set(original.map(\.value))
        for (name, value) in head.headers where name != "host" || original.contains(name: "host") {
            // A secret in the compression table could be guessed from the sizes of the guest's later requests.
            add(name: name.lowercased(), value: value, indexing: sent.contains(value) ? .indexable : .neverIndexed)
        }
    }

    static func isPlain(_ value: String) -> Bool { !value.utf8.contains { $0 == 0 || $0 == 10 || $0 == 13 } }
}
