internal import CoveyModel
internal import CoveyNetwork

/// What a VM may do on one diverted connection. The firewall has checked the address already.
struct Route: Sendable {
    /// The port of ``ProxyPorts`` at which a connection has arrived.
    enum Entrance: Sendable { case general, scoped, forward, host }

    enum Treatment: Sendable {
        case deny
        /// Copy the bytes.
        case pass
        /// Check and rewrite each HTTP request.
        case read
        /// Let an HTTP proxy open a tunnel, and treat what follows as a connection to the tunnel's end.
        case tunnel
    }

    let machine: ProxiedMachine
    var policy: EgressPolicy
    /// Nil if an HTTP proxy resolves the name.
    var address: IPAddress?
    var port: UInt16
    var entrance: Entrance
    var forwardProxy: ForwardProxy?

    func treatment(of greeting: Greeting) -> Treatment {
        switch greeting {
        case .connect(let tunnel): return through(to: tunnel.host, port: tunnel.port) == nil ? .deny : .tunnel
        case _ where entrance == .forward: return greeting == .http ? .read : .deny
        case .malformed: return allowsAddress ? .pass : .deny
        case .incomplete, .other, .tls(nil, _): return allowsAll(to: nil) ? .pass : .deny
        case .http2:
            if allowsAll(to: nil) { return .pass }
            return rules.contains { $0.http?.isTLS == false } ? .read : .deny
        case .http:
            // The requests to an HTTP proxy name other hosts.
            guard let forwardProxy, forwardProxy.port == port else { return .read }
            return allowsAll(to: forwardProxy.host) ? .pass : .read
        case .tls(let name?, let protocols):
            guard allowsAll(to: name) else { return scopes(of: name).contains(where: \.isTLS) ? .read : .deny }
            let isHTTP = protocols.isEmpty || protocols.contains { $0 == "h2" || $0.hasPrefix("http/1.") }
            return isHTTP && getsSecrets(name) ? .read : .pass
        }
    }

    /// For the log: why a VM with secrets gets none sent on a connection that is only copied.
    func reasonForPassing(_ greeting: Greeting) -> String? {
        guard !machine.hosts.isEmpty else { return nil }
        let reason =
            switch greeting {
            case .tls(let name?, _): getsSecrets(name) ? "it is not HTTP" : "the VM has none for this host and port"
            case .tls(nil, _), .malformed: "the client has not named the server in TLS"
            case .incomplete, .http, .http2, .connect, .other: "it is not TLS"
            }
        return "no secret is sent: \(reason)"
    }

    /// The route to a server behind the HTTP proxy that this one leads to. Nil if the VM may not reach that server.
    func through(to host: String, port: UInt16) -> Route? {
        var route = Route(machine: machine, policy: policy, address: IPAddress(host), port: port, entrance: .general)
        guard entrance == .forward else {
            // A rule has allowed the proxy itself, and so all that is behind it.
            route.policy = .open
            return allowsAll(to: nil) ? route : nil
        }
        if route.allowsAddress || route.address == nil && route.allowsAll(to: host) { return route }
        route.entrance = .scoped
        return route.scopes(of: host).isEmpty ? nil : route
    }

    func getsSecrets(_ name: String) -> Bool { machine.hosts.contains { $0.covers(name, port: port) } }

    /// Why a request is not allowed; nil if it is.
    func objection(method: String, target: String, to name: String?, isTLS: Bool) -> String? {
        if allowsAll(to: name) { return nil }
        let scopes = scopes(of: name ?? "").filter { $0.isTLS == isTLS }
        if scopes.contains(where: { $0.allows(method: method, target: target) }) { return nil }
        if scopes.isEmpty { return "its host" }
        return scopes.contains { $0.methods.isEmpty || $0.methods.contains(method) } ? "its path" : "its method"
    }

    /// - Parameter name: Nil if the client has named no server. The server's address is no name either.
    func allowsAll(to name: String?) -> Bool {
        if allowsAddress { return true }
        let named = entrance == .general ? rules.filter { $0.isByName && $0.http == nil } : []
        guard let name else { return !named.isEmpty }
        return named.contains { $0.covers(name) } || !named.isEmpty && address != nil && IPAddress(name) == address
    }

    private var allowsAddress: Bool {
        if entrance == .host || entrance != .forward && policy == .open { return true }
        guard entrance != .forward, let address else { return false }
        return policy.isOpen(to: address) || rules.contains { $0.covers(address) }
    }

    private var rules: [EgressRule] {
        policy.rules.filter { $0.transport != .udp && $0.ports?.contains(port) != false }
    }

    private func scopes(of name: String) -> [HTTPScope] { rules.filter { $0.covers(name) }.compactMap(\.http) }
}
