/// The OpenID Connect issuer whose JWTs are accepted.
package struct OIDCSettings: Hashable, Sendable {
    /// Its URL, as in the claim `iss`.
    package var issuer: String
    /// What the claim `aud` must contain.
    package var audience = "covey"
    /// The claim that names the user.
    package var userClaim = "sub"
    /// The claim that lists the user's groups.
    package var groupsClaim = "groups"
    /// A PEM file of additional CAs for the issuer.
    package var ca: String?

    /// An issuer with the usual claims.
    package init(issuer: String) { self.issuer = issuer }
}

/// What one remote subject may ask of a node. The subjects of a tenant may ask for twice as much together.
package struct RemoteLimits: Hashable, Sendable {
    /// Calls per second that only read.
    package var reads = 100
    /// Calls per second that create, change or delete.
    package var writes = 50
    /// Calls per second that use something, such as exec.
    package var sessions = 50
    /// Calls that are open at the same time.
    package var streams = 256
    /// Calls without a valid credential that one address may make at once. It regains one each second.
    package var failures = 20

    /// The defaults.
    package init() {}
}

/// How the API is served to other computers.
package struct RemoteAccess: Hashable, Sendable {
    /// A name that every node's API certificate has. It is verified, and never resolved.
    package static let serverName = "api.covey"

    /// Where it listens, beside the port that a node of a cluster always has.
    package var listen: NodeAddress?
    /// Where health checks and metrics are served; nil is nowhere.
    package var http: NodeAddress?
    /// Further DNS names and addresses for the server's certificate.
    package var names: [String] = []
    /// What one subject may ask.
    package var limits = RemoteLimits()
    /// Nil accepts no JWTs.
    package var oidc: OIDCSettings?
    /// The longest lifetime of a token that a JWT is exchanged for; 0 refuses exchanges.
    package var exchangeHours = 12

    /// No listener of its own, and no issuer.
    package init() {}

    /// Whether ``listen`` includes a node's address, so that one listener serves both.
    package func covers(_ address: NodeAddress) -> Bool {
        guard let listen, listen.port == address.port else { return false }
        if case .v4 = address.ip, "\(listen.ip)" == "0.0.0.0" { return true }
        return listen.ip == address.ip || "\(listen.ip)" == "::"
    }
}

extension NodeAddress {
    /// Whether only this host can connect to it.
    package var isLoopback: Bool { if case .v4(let address) = ip { address.isLoopback } else { "\(ip)" == "::1" } }
    /// Whether it stands for all addresses of a host.
    package var isWildcard: Bool { ["0.0.0.0", "::"].contains("\(ip)") }
}
