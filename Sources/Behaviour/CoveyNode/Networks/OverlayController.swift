internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

/// The other nodes of a cluster, and the interfaces of their VMs.
struct RemoteNetworks: Equatable, Sendable {
    var overlay: Overlay
    /// For DNS.
    var interfaces: [HostedInterface] = []
}

/// Follows the cluster's nodes and endpoints for the ``NetworkController``.
actor OverlayController {
    private let node: NodeContext
    private let local: IPAddress
    private let repositories: Repositories
    private let networks: NetworkController
    private var addresses: [NodeID: IPAddress] = [:]
    private var endpoints: [String: Endpoint] = [:]

    init(_ node: NodeContext, address: NodeAddress, repositories: Repositories, networks: NetworkController) {
        self.node = node
        self.repositories = repositories
        self.networks = networks
        local = address.ip
    }

    /// Must precede the first change of the host, which would otherwise remove the tunnels of running VMs.
    func load() async throws {
        _ = try await readNodes()
        try await take(.listed(repositories.endpoints.list()))
    }

    /// Runs until it is cancelled.
    func run() async throws {
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { [self] in try await node.follow(repositories.endpoints.watch()) { await take($0) } }
            group.addTask { [self] in
                let clock = StoreClock()
                while true {
                    try await node.overOutages {
                        let revision = try await readNodes()
                        await publish()
                        try await repositories.nodes.waitForChange(
                            after: revision, until: clock.elapsed() + .seconds(300), clock: clock)
                    }
                }
            }
        }
    }

    private func readNodes() async throws -> Revision {
        let listing = try await repositories.nodes.list()
        addresses = listing.items.reduce(into: [:]) { $0[$1.metadata.id] = $1.status.address?.ip }
        addresses[node.id] = nil
        return listing.revision
    }

    private func take(_ change: Change<Endpoint>) async {
        switch change {
        case .listed(let listing): endpoints = listing.items.reduce(into: [:]) { $0["\($1.machine)"] = $1 }
        case .updated(let endpoint): endpoints["\(endpoint.machine)"] = endpoint
        case .removed(let id): endpoints["\(id)"] = nil
        case .setAside: return
        }
        await publish()
    }

    private func publish() async {
        let peers = Set(addresses.values).subtracting([local]).sorted { "\($0)" < "\($1)" }
        var remote = RemoteNetworks(overlay: Overlay(local: local, peers: peers))
        for endpoint in endpoints.values.sorted(by: { $0.machine < $1.machine }) {
            guard let host = addresses[endpoint.node] else { continue }
            for (index, attachment) in endpoint.networks.enumerated() {
                guard let network = attachment.networkID, let address = attachment.address, let mac = attachment.mac
                else { continue }
                remote.overlay.remotes.append(Overlay.Remote(network: network, mac: mac, node: host))
                remote.interfaces.append(
                    HostedInterface(
                        key: InterfaceKey(machine: endpoint.machine, index: index), name: endpoint.name,
                        tenant: endpoint.tenant,
                        network: network, mac: mac, address: address, address6: attachment.address6, owner: 0,
                        aliases: attachment.aliases))
            }
        }
        await networks.changed(remote)
    }
}
