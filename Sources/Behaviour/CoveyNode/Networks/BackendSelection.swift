internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

/// Where cluster ports and the names of services lead.
struct BackendSelection: Equatable, Sendable {
    /// Nil if no VM has a cluster port.
    var ports: ClusterPorts?
    /// The service whose name leads to each VM.
    var services: [MachineID: String] = [:]
    /// The service of each replica, ready or not.
    var replicas: [MachineID: String] = [:]
}

extension BackendSelection {
    init(_ claims: [ClusterPortClaim], on node: NodeID, peers: [NodeID: IPAddress], present: Set<NodeID>) {
        self.init()
        if claims.contains(where: { !$0.ports.isEmpty }) {
            ports = ClusterPorts(claims, on: node, peers: peers, present: present)
        }
        for claim in claims { self.replicas[claim.machine] = claim.service }
        let ready = claims.filter { $0.service != nil && $0.departure == nil && $0.backend?.isReady == true }
        for replicas in Dictionary(grouping: ready, by: { [$0.tenant, $0.service] }).values {
            let reachable = replicas.filter { $0.backend.map { $0.node == node || present.contains($0.node) } == true }
            for replica in reachable.isEmpty ? replicas : reachable { services[replica.machine] = replica.service }
        }
    }
}

extension ClusterPorts {
    /// Selects the best VMs of each port that run: ready ones before others, then those on nodes with a heartbeat.
    ///
    /// A silent node's VMs remain the last resort, since only its daemon may be down.
    init(_ claims: [ClusterPortClaim], on node: NodeID, peers: [NodeID: IPAddress], present: Set<NodeID>) {
        var ranked: [(backend: Backend, rank: Int)] = []
        for claim in claims {
            guard let network = claim.interface.networkID, let mac = claim.interface.mac else { continue }
            var rank = 0
            if let state = claim.backend, claim.departure == nil, state.node == node || peers[state.node] != nil {
                rank = (state.isReady ? 3 : 1) + (state.node == node || present.contains(state.node) ? 1 : 0)
            }
            for port in claim.ports {
                let address =
                    switch port.place {
                    case .v4: claim.interface.address.map(IPAddress.v4)
                    case .v6: claim.interface.address6.map(IPAddress.v6)
                    }
                guard let address else { continue }
                ranked.append(
                    (Backend(port: port, network: network, mac: mac, address: address, isSelected: false), rank))
            }
        }
        func key(_ port: PublishedPort) -> PublishedPort {
            PublishedPort(bind: port.place, hostPort: port.hostPort, guestPort: 0, transport: port.transport)
        }
        let best = Dictionary(ranked.map { (key($0.backend.port), $0.rank) }, uniquingKeysWith: max)
        self.init(
            relay: Relay(node), peers: Dictionary(peers.map { (Relay($0), $1) }) { first, _ in first },
            backends: ranked.map { backend, rank in
                var backend = backend
                backend.isSelected = rank > 0 && rank == best[key(backend.port)]
                return backend
            })
    }
}
