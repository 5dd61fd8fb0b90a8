import CoveyArtifacts
import CoveyCluster
import CoveyControl
import CoveyDaemon
import CoveyDocker
import CoveyGateway
import CoveyModel
import CoveyNetwork
import CoveyNode
import CoveyRegistry
import CoveyRepositories
import CoveyRootDisks
import CoveyServer
import CoveyStorage
import CoveySystem
import CoveyTesting
import Logging
import Synchronization

/// The daemon's real services, controllers, node agent and file stores, on a simulated VMM, network and clock.
struct SimulatedDaemon: Sendable {
    private struct Membership: ClusterHost {
        let identity: NodeIdentity?
        let etcd: SimulatedEtcd
        var status: ClusterStatus {
            var status = ClusterStatus(state: .member)
            status.id = "simulated"
            return status
        }
        private let unsupported = CoveyError(.unsupported, "a simulated host has no etcd member and no CA")

        func initialize(at address: NodeAddress) throws { throw unsupported }
        func join(at address: NodeAddress, enroll: (String, Bool) async throws -> Enrollment) throws {
            throw unsupported
        }
        /// The daemon restarts by itself once its node has no record.
        func reset() {}
        func removeMember(of node: Node) throws { try etcd.remove(node.metadata.name) }
        func probe(_ node: Node, mtu: Int) -> [Finding] { [] }
        func signer() throws -> any ClusterSigner { throw unsupported }
    }

    static let trashTime = Duration.seconds(300)
    static let reactor = Result { try Reactor() }
    private static let timeout = 11

    let node: SimulatedNode
    let repositories: Repositories
    let isMember: Bool

    private var paths: DaemonPaths { node.paths }
    private var logger: Logger { node.logger }

    /// Shared by all hosts.
    private var secretKeys: NodeKeyRing { NodeKeyRing(directory: "\(parentFolder(node.root))/secret-keys", peers: nil) }

    private var clock: NodeClock {
        let etcd = node.etcd
        return NodeClock(
            now: { etcd.now }, uptime: { etcd.clock.now.offset }, sleep: { try await etcd.clock.sleep(for: $0) })
    }

    /// Returns when the daemon has to restart.
    func run() async throws {
        let (id, nodes, storeClock) = (node.id, repositories.nodes, StoreClock(node.etcd.clock))
        let peers = isMember ? try PeerPool(node.identity, local: id, nodes: nodes) : nil
        let (images, kernels) = (ImageStore(root: paths.images), KernelStore(root: paths.kernels, agent: ""))
        let shelf = ArtifactShelf(images: images, kernels: kernels)
        var host = machineHost(images, kernels)
        if let peers {
            host.settings.address = node.identity.address
            host.fetcher = ArtifactDownloads(into: shelf, from: peers)
            host.peers = SlowPeers(peers: PeerMachines(peers, repositories: repositories), node: node)
            host.heartbeat = Heartbeat(
                id, fencing: repositories.fencing, timeout: .seconds(Self.timeout), clock: clock, logger: logger,
                fence: node.fence)
        }
        let agent = NodeAgent(host)
        let server = try server(agent, peers)
        try await nodes.claim(node.name, for: id)
        guard let own = try await ifFound({ try await nodes.register(node.record, isMember: isMember) }) else { return }
        server.remember(own)
        let controllers = Controllers(
            repositories, node: id, isShared: isMember, timeout: Self.timeout, now: clock.now, clock: storeClock,
            logger: logger)
        try await withThrowingTaskGroup(of: Void.self) { [heartbeat = host.heartbeat] group in
            defer { group.cancelAll() }
            group.addTask { try await agent.run() }
            group.addTask { try await controllers.run() }
            group.addTask { try await server.run() }
            group.addTask { try await server.runDrills(clock: storeClock) }
            if node.servesDocker.load(ordering: .sequentiallyConsistent) {
                let settings = DockerSettings(socket: node.dockerSocket, group: nil, memory: .mebibytes(128))
                group.addTask {
                    try await server.withInProcessAPI {
                        await DockerServer(api: $0, settings: settings, node: node.name).run {}
                    }
                }
            }
            if let heartbeat {
                group.addTask { try await server.serveTCP(node: (shelf, agent.receiver)) }
                group.addTask {
                    try await nodes.stayPresent(
                        id, as: node.name, for: Self.timeout, isMember: true, clock: storeClock,
                        lapsed: agent.node.noteLapse)
                }
                group.addTask {
                    try await heartbeat.run()
                    try await clock.sleep(.seconds(1))
                }
            }
            try await group.next()
        }
    }

    private func machineHost(_ images: ImageStore, _ kernels: KernelStore) -> MachineHost {
        let machine = node.machine
        let networks = node.networks
        var host = MachineHost(
            node: node.id, instance: node.instance, layout: paths.layout, repositories: repositories,
            drivers: [SimulatedDriver(machine)], supervisor: machine, memories: SimulatedMemories(machine),
            images: images, kernels: SmallKernels(store: kernels, root: paths.kernels),
            disks: RootDisks(.copy, instance: node.instance, merger: QEMULayerMerger()),
            volumes: VolumeStore(root: paths.volumes), folders: SimulatedFolders(machine),
            guests: SimulatedConnector(machine), clock: clock, network: networks, names: networks, logger: logger,
            bootID: machine.bootID,
            makeHostKey: { SSHKeyPair(seed: Array(0..<32), publicKey: Array(32..<64), check: 1, comment: "") })
        host.backups = node.backups
        host.directories = SimulatedDirectories()
        host.ownDirectories = [paths.machines, paths.volumes]
        host.secretKeys = secretKeys
        host.settings.trashTime = Self.trashTime
        host.diskLeft = { [paths] in try freeSpace(in: paths.machines) }
        return host
    }

    private func server(_ agent: NodeAgent, _ peers: PeerPool?) throws -> APIServer {
        let gateway = LocalGateway(
            agent: agent, history: UsageHistory(of: agent), reactor: try Self.reactor.get(),
            registries: RegistryAccess(folder: paths.credentials),
            layers: RegistryImages(blobs: "\(paths.images)/blobs", credentials: paths.credentials),
            networks: node.hasNetworks ? SimulatedNetworks() : NoNetworks(), catalogs: NoCatalogs())
        var settings = ServerSettings(
            socket: paths.socket, node: node.id,
            version: DaemonVersion(
                version: CoveyVersion.current, commit: nil, instance: "\(node.instance)", root: node.root),
            limits: MachineLimits(cpus: 8, memory: .gibibytes(8)))
        settings.secretKeys = secretKeys
        settings.drillSettling = .milliseconds(200)
        return try APIServer(
            settings: settings, repositories: repositories, gateway: gateway, ids: IdentifierSource(time: clock.now),
            cluster: isMember ? Membership(identity: node.identity, etcd: node.etcd) : nil, peers: peers, logger: logger
        )
    }
}
