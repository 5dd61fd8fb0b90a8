internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

/// Reads the cluster ports that this node has to forward.
struct ClusterPortWatch: Sendable {
    let node: NodeContext
    let repositories: Repositories

    /// Nil if no VM has a cluster port.
    func current() async throws -> ClusterPorts? { try await ports(of: repositories.clusterPorts.list().items) }

    /// Passes on every change, until it is cancelled.
    func run(_ apply: @Sendable (ClusterPorts?) async -> Void) async throws {
        let clock = StoreClock()
        while true {
            try await node.overOutages {
                let claims = try await repositories.clusterPorts.list()
                try await apply(ports(of: claims.items))
                try await repositories.clusterPorts.waitForChange(
                    after: claims, until: clock.elapsed() + .seconds(300), clock: clock)
            }
        }
    }

    private func ports(of claims: [ClusterPortClaim]) async throws -> ClusterPorts? {
        guard !claims.isEmpty else { return nil }
        var peers: [NodeID: IPAddress] = [:]
        if node.settings.address != nil {
            for peer in try await repositories.nodes.list().items where peer.metadata.id != node.id {
                peers[peer.metadata.id] = peer.status.address?.ip
            }
        }
        return ClusterPorts(claims, on: node.id, peers: peers, present: try await repositories.nodes.present())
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
            if let state = claim.backend, state.node == node || peers[state.node] != nil {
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
