internal import CoveyModel
internal import CoveyNetwork

/// Keeps the path between the nodes to a VM that has given up its cluster ports, so that its connections continue.
struct ClusterPortDrain: Sendable {
    /// What the node forwards: the claimed ports, and the draining backends. Nil if there are neither.
    private(set) var ports: ClusterPorts?

    /// Takes the ports that are claimed now; nil is none.
    mutating func update(_ claimed: ClusterPorts?) {
        let addresses = Set(claimed?.backends.map(\.address) ?? [])
        let draining = (ports?.backends ?? []).filter { !addresses.contains($0.address) }.map { backend in
            var backend = backend
            backend.isSelected = false
            backend.isDraining = true
            return backend
        }
        ports = claimed ?? ports
        set((claimed?.backends ?? []) + draining)
    }

    /// Ends the draining of all VMs but those with these interfaces.
    mutating func keep(_ interfaces: @autoclosure () -> [HostedInterface]) {
        guard let backends = ports?.backends, backends.contains(where: \.isDraining) else { return }
        let interfaces = interfaces()
        set(
            backends.filter { backend in
                !backend.isDraining
                    || interfaces.contains {
                        $0.network == backend.network && $0.mac == backend.mac
                            && [.v4($0.address), $0.address6.map(IPAddress.v6)].contains(backend.address)
                    }
            })
    }

    private mutating func set(_ backends: [ClusterPorts.Backend]) {
        if backends.isEmpty { ports = nil } else { ports?.backends = backends }
    }
}
