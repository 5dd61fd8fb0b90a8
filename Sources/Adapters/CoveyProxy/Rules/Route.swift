internal import CoveyModel
internal import CoveyNetwork

/// What a VM may do on one diverted connection. The firewall has checked the address already.
struct Route: Sendable {
    enum Treatment: Sendable {
        case deny
        /// Copy the bytes.
        case pass
        /// Check and rewrite each HTTP request.
        case read
    }

    let machine: ProxiedMachine
    let policy: EgressPolicy
    let address: IPAddress
    let port: UInt16
    /// Whether only rules with an ``HTTPScope`` have opened the address.
    let isScoped: Bool
    var forwardProxy: HostPattern?

    func treatment(of greeting: Greeting) -> Treatment {
        switch greeting {
        case .malformed: return allowsAddress ? .pass : .deny
        case .incomplete, .other, .tls(nil): return allowsAll(to: nil) ? .pass : .deny
        case .http:
            guard let forwardProxy, forwardProxy.port == port else { return .read }
            return allowsAll(to: forwardProxy.name) ? .pass : .read
        case .tls(let name?):
            guard allowsAll(to: name) else { return scopes(of: name).contains(where: \.isTLS) ? .read : .deny }
            return machine.hosts.contains { $0.covers(name, port: port) } ? .read : .pass
        }
    }

    func allows(method: String, target: String, to name: String?, isTLS: Bool) -> Bool {
        allowsAll(to: name)
            || scopes(of: name ?? "").contains { $0.isTLS == isTLS && $0.allows(method: method, target: target) }
    }

    /// - Parameter name: Nil if the client has named no server. The server's address is no name either.
    func allowsAll(to name: String?) -> Bool {
        if allowsAddress { return true }
        let named = isScoped ? [] : rules.filter { $0.isByName && $0.http == nil }
        guard let name else { return !named.isEmpty }
        return named.contains { $0.covers(name) } || !named.isEmpty && IPAddress(name) == address
    }

    private var allowsAddress: Bool { policy == .open || rules.contains { $0.covers(address) } }

    private var rules: [EgressRule] {
        policy.rules.filter { $0.transport != .udp && $0.ports?.contains(port) != false }
    }

    private func scopes(of name: String) -> [HTTPScope] { rules.filter { $0.covers(name) }.compactMap(\.http) }
}
