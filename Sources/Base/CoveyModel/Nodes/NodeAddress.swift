/// Where the nodes of a cluster reach a node. It uses four consecutive TCP ports.
package struct NodeAddress: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The first port, unless the address names another.
    package static let defaultPort: UInt16 = 7443

    /// Its address, for the API, etcd and the overlay.
    package var ip: IPAddress
    /// The port of its API.
    package var port: UInt16

    /// Creates an address.
    package init(ip: IPAddress, port: UInt16 = defaultPort) {
        self.ip = ip
        self.port = port
    }

    /// Parses `IP[:PORT]`. Errors: ``ErrorCode/invalid``.
    package init(text: String) throws(CoveyError) {
        guard let parts = Self.split(text), let ip = IPAddress(parts.host), !["0.0.0.0", "::"].contains("\(ip)") else {
            throw CoveyError(
                .invalid, "\"\(text)\" is not an address that other nodes can reach",
                remedy: "use an IP address of this host, such as --advertise 10.0.0.1 or 10.0.0.1:7443")
        }
        self.init(ip: ip, port: parts.port)
    }

    /// Splits `HOST`, `HOST:PORT`, an IPv6 address or `[ADDRESS]:PORT`; nil for anything else.
    package static func split(_ text: String) -> (host: String, port: UInt16)? {
        if IPAddress(text) != nil { return (text, defaultPort) }
        guard let colon = text.lastIndex(of: ":") else { return text.isEmpty ? nil : (text, defaultPort) }
        guard let port = UInt16(text[text.index(after: colon)...]), (1...65532).contains(port) else { return nil }
        let host = text[..<colon].filter { $0 != "[" && $0 != "]" }
        return host.isEmpty ? nil : (String(host), port)
    }

    /// The port on which a voter admits new nodes.
    package var joinPort: UInt16 { port &+ 1 }
    /// The client port of a voter's etcd member. The next one is for its peers.
    package var etcdPort: UInt16 { port &+ 2 }

    /// `10.0.0.1:7443`, or `[fd00::1]:7443`.
    package var description: String {
        if case .v6 = ip { "[\(ip)]:\(port)" } else { "\(ip):\(port)" }
    }
}
