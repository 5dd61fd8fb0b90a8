/// What the first bytes of a client say about its protocol.
enum Greeting: Hashable, Sendable {
    /// More bytes are needed.
    case incomplete
    case http
    /// HTTP/2 without TLS.
    case http2
    case connect(Tunnel)
    /// With the server name in lower case, if there is one, and the protocols of ALPN.
    case tls(String?, protocols: [String] = [])
    case other
    /// TLS whose server name cannot be determined.
    case malformed

    /// A `CONNECT` request without a body.
    struct Tunnel: Hashable, Sendable {
        let host: String
        let port: UInt16
        /// Of the request, in bytes.
        let length: Int
    }

    /// No more bytes than this are ``incomplete``.
    static let limit = 32 << 10

    init(_ bytes: ArraySlice<UInt8>) {
        let isTLS = bytes.starts(with: [22, 3].prefix(bytes.count))
        self = isTLS ? Self.records(bytes) : Self.line(bytes)
        if self == .incomplete, bytes.count >= Self.limit { self = isTLS ? .malformed : .http }
    }

    var serverName: String? { if case .tls(let name, _) = self { name } else { nil } }

    /// It is as lenient as any server. The HTTP decoder then rejects what is not valid.
    private static func line(_ bytes: ArraySlice<UInt8>) -> Greeting {
        let text = bytes.drop { $0 == 10 || $0 == 13 }
        let method = text.prefix { (97...122).contains($0 | 32) || $0 == 45 || $0 == 95 }
        guard let next = text.dropFirst(method.count).first else { return .incomplete }
        guard next == 32 || next == 9 else { return .other }
        guard let end = text.firstIndex(where: { $0 == 10 || $0 == 0 }) else { return .incomplete }
        let version = text[..<end].split { $0 <= 32 }.last ?? []
        if text.starts(with: "PRI * HTTP/2.0\r\n".utf8) { return .http2 }
        guard version.map({ $0 | 32 }).starts(with: "http/1.".utf8) else { return .other }
        return method.elementsEqual("CONNECT".utf8) ? connect(bytes) : .http
    }

    /// It is strict, so that the HTTP proxy cannot read another request in these bytes.
    private static func connect(_ bytes: ArraySlice<UInt8>) -> Greeting {
        var lines: [ArraySlice<UInt8>] = []
        var rest = bytes
        while lines.last?.isEmpty != true {
            guard let end = rest.firstIndex(where: { $0 == 10 || $0 == 13 }), rest[end] == 10 || end + 1 < rest.endIndex
            else { return .incomplete }
            guard rest[end...].starts(with: [13, 10]) else { return .other }
            lines.append(rest[..<end])
            rest = rest[(end + 2)...]
        }
        let words = lines[0].split(separator: 32, omittingEmptySubsequences: false)
        let hasBody = lines.contains { line in
            ["content-length", "transfer-encoding"].contains { line.lazy.map { $0 | 32 }.starts(with: $0.utf8) }
        }
        guard words.count == 3, !hasBody, let authority = Authority(words[1]), let port = authority.port else {
            return .other
        }
        return .connect(Tunnel(host: authority.host, port: port, length: bytes.count - rest.count))
    }

    /// A ClientHello may span several records. Source: RFC 8446, sections 4 and 5.1.
    private static func records(_ bytes: ArraySlice<UInt8>) -> Greeting {
        var rest = bytes
        var message: [UInt8] = []
        while let header = rest.take(3), let fragment = rest.takeVector(2) {
            guard header.first == 22, !fragment.isEmpty else { return .malformed }
            message += fragment
            guard message.first == 1 else { return .malformed }
            var body = message.dropFirst()
            if let hello = body.takeVector(3) { return clientHello(hello) }
        }
        return .incomplete
    }

    private static func clientHello(_ body: ArraySlice<UInt8>) -> Greeting {
        var rest = body
        // The version and the random, the session, the cipher suites and the compression methods.
        guard rest.take(34) != nil, [1, 2, 1].allSatisfy({ rest.takeVector($0) != nil }) else { return .malformed }
        if rest.isEmpty { return .tls(nil) }
        guard var extensions = rest.takeVector(2), rest.isEmpty else { return .malformed }
        var name: String?
        var protocols: [String] = []
        while !extensions.isEmpty {
            guard let type = extensions.take(2), var data = extensions.takeVector(2) else { return .malformed }
            // Source: RFC 7301, section 3.1.
            if type == [0, 16], var list = data.takeVector(2) {
                while let entry = list.takeVector(1) { protocols.append(String(decoding: entry, as: UTF8.self)) }
            }
            guard type == [0, 0] else { continue }
            // Exactly one name. Source: RFC 6066, section 3.
            guard name == nil, var list = data.takeVector(2), list.take(1) == [0], let host = list.takeVector(2),
                data.isEmpty, list.isEmpty, let valid = hostName(host)
            else { return .malformed }
            name = valid
        }
        return .tls(name, protocols: protocols)
    }
}

/// `HOST[:PORT]` in a request.
struct Authority: Equatable {
    let host: String
    let port: UInt16?

    init?(_ bytes: some BidirectionalCollection<UInt8>) {
        let isBracketed = bytes.first == UInt8(ascii: "[")
        let name =
            isBracketed
            ? bytes.dropFirst().prefix { $0 != UInt8(ascii: "]") } : bytes.prefix { $0 != UInt8(ascii: ":") }
        let digits = bytes[name.endIndex...].dropFirst(isBracketed ? 2 : 1)
        port = UInt16(String(decoding: digits, as: UTF8.self))
        guard digits.allSatisfy({ (48...57).contains($0) }), digits.isEmpty || port != nil, let host = hostName(name)
        else { return nil }
        self.host = host
    }
}

/// A DNS name or an address in lower case, without a final dot; nil if it has other characters.
func hostName(_ bytes: some BidirectionalCollection<UInt8>) -> String? {
    let name = bytes.dropLast(bytes.last == 46 ? 1 : 0).map { (65...90).contains($0) ? $0 | 32 : $0 }
    // A server may ignore what follows a colon, so only an IPv6 address may have one.
    let isAddress = name.allSatisfy { (48...58).contains($0) || (97...102).contains($0) }
    let isName = name.allSatisfy {
        (97...122).contains($0) || (48...57).contains($0) || $0 == 45 || $0 == 46 || $0 == 95
    }
    return (1...253).contains(name.count) && (isName || isAddress) ? String(decoding: name, as: UTF8.self) : nil
}

extension ArraySlice<UInt8> {
    fileprivate mutating func take(_ length: Int) -> Self? {
        guard count >= length else { return nil }
        defer { self = dropFirst(length) }
        return prefix(length)
    }

    /// Bytes that follow their length, which is `width` bytes wide.
    fileprivate mutating func takeVector(_ width: Int) -> Self? {
        take(width).flatMap { take($0.reduce(0) { $0 << 8 | Int($1) }) }
    }
}
