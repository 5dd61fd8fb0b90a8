package import CoveyModel

/// Where a daemon is reached.
package enum DaemonEndpoint: Hashable, Sendable, CustomStringConvertible {
    /// At the path of a Unix socket.
    case local(String)
    /// Over TLS.
    case remote(RemoteAPI)

    /// The socket of a daemon without a root of its own.
    package static let standard = DaemonEndpoint(socket: "/run/covey/covey.sock")

    /// A daemon at a socket.
    package init(socket: String) { self = .local(socket) }

    /// Reads `unix:/path`, an absolute path, or `https://HOST[:PORT],…`. Errors: ``ErrorCode/invalid``.
    package init(_ text: String) throws(CoveyError) {
        if text.hasPrefix("https://") {
            self = .remote(try RemoteAPI(servers: text.split(separator: ",").map(String.init)))
            return
        }
        var path = text
        if path.hasPrefix("unix:") { path.removeFirst("unix:".count) }
        if path.hasPrefix("//") { path.removeFirst(2) }
        guard path.hasPrefix("/"), path.utf8.count <= 107 else {
            throw CoveyError(
                .invalid, "\"\(text)\" is not a valid daemon address",
                remedy: "use https://HOST:PORT, or unix:/path/to/covey.sock with a path of at most 107 bytes")
        }
        self = .local(path)
    }

    /// The path of its Unix socket; nil for a remote one.
    package var socket: String? { if case .local(let path) = self { path } else { nil } }

    /// `unix:/run/covey/covey.sock`, or the URLs. It holds no credential.
    package var description: String {
        switch self {
        case .local(let path): "unix:\(path)"
        case .remote(let api): api.servers.joined(separator: ",")
        }
    }
}

/// The nodes of one cluster, and what a user is known by there.
package struct RemoteAPI: Hashable, Codable, Sendable {
    /// `https://HOST:PORT` of each, in the order in which they are tried.
    package var servers: [String]
    /// The SHA-256 of the API's CA; nil takes it from the token.
    package var caHash: String?
    /// An API token or a JWT.
    package var token: String?
    /// The path of a client certificate in PEM form.
    package var certificate: String?
    /// The path of its key.
    package var key: String?

    /// Nodes, without a credential. Errors: ``ErrorCode/invalid``.
    package init(servers: [String]) throws(CoveyError) {
        self.servers = []
        for server in servers {
            let (host, port) = try Self.split(server)
            self.servers.append("https://\(host.contains(":") ? "[\(host)]" : host):\(port)")
        }
    }

    static func split(_ server: String) throws(CoveyError) -> (host: String, port: UInt16) {
        var rest = server.dropFirst("https://".count)
        if rest.hasSuffix("/") { rest.removeLast() }
        if rest.hasPrefix("["), rest.hasSuffix("]") { rest = rest.dropFirst().dropLast() }
        guard server.hasPrefix("https://"), !rest.contains(where: { "/@? ".contains($0) }),
            let parts = NodeAddress.split(String(rest))
        else {
            throw CoveyError(.invalid, "\"\(server)\" is not a valid daemon address", remedy: "use https://HOST:PORT")
        }
        return parts
    }
}

extension DaemonEndpoint {
    /// The socket of the Docker API, beside that of Covey's. Its name is never `docker.sock`.
    package static func dockerSocket(beside socket: String) -> String {
        (socket.hasSuffix(".sock") ? socket.dropLast(".sock".count) : socket[...]) + "-docker.sock"
    }
}
