internal import CoveyArtifacts
internal import CoveyCluster
internal import CoveyControl
internal import CoveyDoctor
internal import CoveyEtcdStore
internal import CoveyGateway
internal import CoveyGuardClient
internal import CoveyGuestProtocol
package import CoveyModel
internal import CoveyNetwork
internal import CoveyNode
internal import CoveyOIDC
internal import CoveyRegistry
internal import CoveyRepositories
internal import CoveyServer
internal import CoveyShares
internal import CoveySystem
internal import CoveyVMM
internal import CoveyWebhook
internal import FoundationEssentials
package import Logging
internal import ServiceLifecycle
internal import UnixSignals

/// The daemon: puts the parts together and runs them until it is told to stop. Machines go on without it.
package struct Daemon: Sendable {
    /// Why it has stopped.
    package enum Ending: Sendable {
        /// It was told to.
        case stopped
        /// Its membership of a cluster has changed, or its files must be migrated, which happens at a start.
        case restart
    }

    private(set) var settings: DaemonSettings
    let logger: Logger
    private let log: LogSwitch
    private let configuration: ConfigurationKeeper?

    /// A daemon that touches nothing until ``run(onReady:)``.
    ///
    /// - Parameters:
    ///   - log: What is logged.
    ///   - configuration: Reads the configuration again; nil reads it once.
    package init(
        _ settings: DaemonSettings, logger: Logger, log: LogSwitch = LogSwitch(.info),
        configuration: ConfigurationKeeper? = nil
    ) {
        self.settings = settings
        self.logger = logger
        self.log = log
        self.configuration = configuration
    }

    /// Runs until SIGTERM or SIGINT, or until it has to restart. `onReady` is called once callers can connect.
    package func run(onReady: @escaping @Sendable () -> Void = {}) async throws -> Ending {
        returnFreedMemory()
        let paths = settings.paths
        guard paths.longestSocket.utf8.count <= longestSocketPath else {
            throw CoveyError(
                .invalid, "the root path is too long: socket paths would exceed 107 bytes",
                remedy:
                    "use a --root path of at most "
                    + "\(107 - paths.longestSocket.utf8.count + paths.run.utf8.count) bytes"
            )
        }
        let ids = IdentifierSource(time: Self.now)
        let pool = BlockingPool()
        let identity = try await pool.run { try Self.identity(paths, ids) }
        // The lock comes first: it tells a second daemon of this root to go away.
        let lock = try await RootLock(paths.state)
        defer { lock.release() }
        let membership = try await MembershipTransition(
            settings: settings.cluster, instance: identity.instance, faults: FaultSwitch.points(logger), pool: pool,
            logger: logger
        ).finish()
        var effective = self
        (effective.settings.store, effective.settings.etcd) = try effectiveStore(
            settings.store, settings.etcd, state: paths.state)
        return try await effective.serve(identity, membership, ids: ids, pool: pool, onReady: onReady)
    }

    private func serve(
        _ identity: Identity, _ membership: Membership?, ids: IdentifierSource, pool: BlockingPool,
        onReady: @escaping @Sendable () -> Void
    ) async throws -> Ending {
        let (manager, paths, now, host) = (
            ServiceNotification(logger: logger), settings.paths, Self.now, try HostReader()
        )
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        let launcher = GuardLauncher(
            program: paths.guardProgram, runFolder: paths.run, instance: identity.instance, reactor: reactor)
        let workerStore = try membership?.workerStore(ClusterFiles(state: paths.state))
        let member =
            workerStore != nil
            ? nil
            : try await OwnMember.start(
                settings.cluster, instance: identity.instance, guardedBy: launcher, faults: FaultSwitch.points(logger),
                pool: pool)
        let contact = VoterContact(
            node: identity.node, files: ClusterFiles(state: paths.state), pool: pool, logger: logger)
        guard let state = try await openStore(membership, member, at: workerStore, contact, manager) else {
            await member?.close()
            return .restart
        }
        let nodeName = settings.nodeName ?? host.name
        let telemetry = Telemetry(http: settings.remote.http, node: nodeName, logger: logger)
        let repositories = try await Repositories.open(telemetry.measured(state.store), ids: ids, now: now)
        let isShared = settings.store != nil
        let formats = FormatUpgrade(
            state.store, isShared: isShared, state: paths.state, identity: identity,
            faults: FaultSwitch.points(logger), now: now, pool: pool, logger: logger)
        let cluster = try await pool.run { [settings, logger] in
            try LocalClusterHost(
                membership, node: identity.node, settings: settings.cluster, repositories: repositories,
                faults: FaultSwitch.points(logger), pool: pool)
        }
        do {
            try await formats.run()
            guard try await cluster.enter() else {
                await member?.close()
                try await state.close()
                return .restart
            }
            try await repositories.nodes.claim(nodeName, for: identity.node)
        } catch {
            await member?.close()
            try await state.close()
            throw error
        }
        let memory = MemoryFileSystem(path: paths.layout.memory)
        try await pool.run { try memory.unmountIfUnused() }

        let guardClient = try await launcher.connect()
        func close() async throws {
            await guardClient.close()
            await member?.close()
            try await state.close()
        }
        let peers = try cluster.identity.map { try PeerPool($0, local: identity.node, nodes: repositories.nodes) }
        let adapters = try await makeAdapters(
            identity, host, at: membership?.address, repositories: repositories, peers: peers, guardClient: guardClient,
            reactor: reactor, pool: pool)
        let agent = NodeAgent(adapters.host)
        let history = UsageHistory(of: agent)
        try await agent.spool.sweep()
        try await adapters.registries.sweep(keeping: try await repositories.images.awaitedAccess())
        let anchor = try await repositories.nodes.auditHead(of: identity.node)
        let audit = try await pool.run { [logger] in
            AuditLog(directory: paths.audit, node: nodeName, anchor: anchor, now: now, logger: logger)
        }
        let server = try APIServer(
            settings: serverSettings(identity, host, adapters.secretKeys), repositories: repositories,
            gateway: LocalGateway(
                agent: agent, history: history, reactor: reactor, registries: adapters.registries,
                layers: adapters.layers,
                networks: adapters.host.network,
                catalogs: adapters.host.catalogs),
            ids: ids,
            storeConditions: { [configuration] in
                state.conditions(now()) + (member?.conditions(now()) ?? []) + (configuration?.conditions ?? [])
            }, controls: controls, verifyJWT: settings.remote.oidc.map(Self.verifier), cluster: cluster, peers: peers,
            audit: audit, reserve: paths.reserve, logger: logger)
        try await makeDefaultNetwork(adapters.host.network, repositories)
        let conditions = [try await routeNames(identity.instance, pool, now()), Self.shares(now())].compactMap { $0 }
        let report = NodeReport(
            identity: identity, name: nodeName, host: host, machines: paths.machines, drivers: adapters.host.drivers,
            disks: adapters.disks,
            supervisor: guardClient, network: adapters.host.network, membership: membership, member: member,
            http: settings.remote.http)
        let own = try await report.node(conditions, now: now())
        guard
            let registered = try await ifFound({
                try await repositories.nodes.register(own, isMember: membership != nil)
            })
        else {
            // It has just been removed, which the next start finds.
            try await close()
            return .restart
        }
        server.remember(registered)

        var loops: [@Sendable () async throws -> Void] = [{ try await trimHeapRegularly(on: pool) }]
        if let member { loops.append { try await member.run(state, nodes: repositories.nodes) } }
        if isShared {
            let seconds = membership == nil ? Nodes.presence : settings.clusterTimeout
            loops.append {
                try await repositories.nodes.stayPresent(
                    identity.node, as: nodeName, for: seconds, isMember: membership != nil, clock: StoreClock(),
                    lapsed: agent.node.noteLapse)
            }
        }
        // It stops before the presence, so that its hold is stored before the node falls silent.
        if let heartbeat = adapters.host.heartbeat { loops.append { try await cluster.restart(after: heartbeat.run) } }
        let controllers = Controllers(
            repositories, node: identity.node, isShared: isShared, timeout: settings.clusterTimeout, now: now,
            logger: logger)
        loops += [
            { try await state.store.run() }, { try await state.store.compactRegularly() },
            { try await controllers.run() }, { try await agent.run() }, { try await history.run() },
            { try await audit.run { try await repositories.nodes.store($0, of: identity.node) } },
        ]
        loops.append { try await server.runDrills() }
        loops += telemetry.loops(server, state, member)
        if let url = settings.alertsWebhook {
            let webhook: Webhook = Webhook(url: url)
            let notifier: AlertNotifier = AlertNotifier(
                repositories, node: identity.node, name: nodeName, isShared: isShared, logger: logger,
                post: { try await webhook.post($0) })
            loops.append { try await notifier.run() }
        }
        let tcp = Latch()
        let frontEndSockets = Latch()
        if let peers, let own = cluster.identity {
            let certificates = CertificateController(
                host: cluster, identity: own, contact: contact, trust: repositories.trust, peers: peers,
                member: member?.member)
            let controller = MembershipController(
                host: cluster, node: identity.node, nodes: repositories.nodes, peers: peers, certificates: certificates,
                state: state, member: member, pool: pool, logger: logger)
            loops += [
                { try await controller.run() },
                { try await server.serveTCP(node: (adapters.shelf, agent.receiver)) { _ in tcp.raise() } },
            ]
        } else if settings.remote.listen != nil {
            loops.append { try await server.serveTCP { _ in tcp.raise() } }
        } else {
            tcp.raise()
        }
        if let frontEnds = settings.frontEnds {
            loops.append {
                try await server.withInProcessAPI {
                    try await frontEnds($0, membership == nil ? nil : nodeName, frontEndSockets.raise)
                }
            }
        } else {
            frontEndSockets.raise()
        }
        let ending = Guarded(Ending.stopped)
        let changes = LoopService {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await cluster.waitForChange() }
                group.addTask { try await formats.waitForRestart() }
                defer { group.cancelAll() }
                try await group.next()
            }
            ending.use { $0 = .restart }
        }
        let serving = ServerService(
            server: server, listeners: [tcp, frontEndSockets, server.httpListening].compactMap(\.self)
        ) {
            manager.started("listening on \(paths.socket)")
            onReady()
        }
        // They stop in the reverse order.
        let services = ServiceGroup(
            configuration: .init(
                services: reloading(server) + loops.map { .init(service: LoopService(loop: $0)) } + [
                    .init(service: serving),
                    .init(service: changes, successTerminationBehavior: .gracefullyShutdownGroup),
                ],
                gracefulShutdownSignals: [.sigterm, .sigint], logger: logger))
        do {
            try await services.run()
        } catch {
            try await close()
            throw error
        }
        try await close()
        try await pool.run { try memory.unmountIfUnused() }
        return ending.use { $0 }
    }

    /// Nil if this node has been removed from its cluster.
    private func openStore(
        _ membership: Membership?, _ member: OwnMember?, at workerStore: EtcdAddress?, _ contact: VoterContact,
        _ manager: ServiceNotification
    ) async throws -> StateStore? {
        // Whoever starts the host's services is not to wait for other hosts.
        let waiting = { @Sendable (error: CoveyError) in manager.started("waiting for the store: \(error)") }
        let opening = { @Sendable [settings, logger] in
            try await StateStore.open(
                settings.store, at: workerStore ?? member?.address, folder: settings.paths.state, logger: logger,
                waiting: waiting)
        }
        let supported = { @Sendable in
            if let member { try await member.support(opening) } else { try await opening() }
        }
        guard let membership else { return try await supported() }
        return try await contact.open(as: membership, waiting: waiting, supported)
    }

    /// Makes the root's folders and its identity where they are missing, and returns its instance: the guard, where
    /// it is a unit of its own, is started with it before the daemon. Not to be called twice at once.
    package func prepare() async throws -> InstanceID {
        let paths = settings.paths
        return try await BlockingPool().run { try Self.identity(paths, IdentifierSource(time: Self.now)).instance }
    }

    static func identity(_ paths: DaemonPaths, _ ids: IdentifierSource) throws -> Identity {
        paths.reserve.makeRoom(for: .start)
        // Those who may use the socket must be able to enter its folder; the others are ours alone.
        try makeFolder(parentFolder(paths.socket), mode: 0o755)
        for folder in [paths.state, paths.images, paths.kernels, paths.volumes, paths.machines, paths.run] {
            try makeFolder(folder)
        }
        return try Identity.load(paths.state, ids: ids)
    }

    /// The time.
    package static let now: @Sendable () -> Timestamp = {
        Timestamp(milliseconds: Int64((Date().timeIntervalSince1970 * 1000).rounded(.down)))
    }

    /// What is said of the node where it cannot serve folders; nil where it can.
    private static func shares(_ now: Timestamp) -> Condition? {
        guard Virtiofsd.find() == nil else { return nil }
        return Condition(
            type: .shares, state: .no, reason: "VirtiofsdMissing",
            message: "virtiofsd is not installed, so directories cannot be shared: \(Virtiofsd.installHint)",
            since: now)
    }

    private func serverSettings(_ identity: Identity, _ host: HostReader, _ secretKeys: NodeKeyRing) -> ServerSettings {
        var server = ServerSettings(
            socket: settings.paths.socket, socketGroup: settings.socketGroup, node: identity.node,
            version: DaemonVersion(
                version: CoveyVersion.current, commit: settings.commit, instance: "\(identity.instance)",
                root: settings.root),
            defaults: MachineDefaults(
                cpus: settings.defaultCPUs, memory: settings.defaultMemory, accel: settings.accelerator,
                driver: settings.driver),
            limits: MachineLimits(cpus: host.cpus, memory: host.memory), architecture: host.architecture,
            rateLimit: settings.rateLimit.map { RateLimit(configured: $0) } ?? RateLimit(),
            catalogs: settings.catalogs.map(\.name))
        (server.remote, server.httpFrontEnd) = (settings.remote, settings.httpFrontEnd)
        server.secretKeys = secretKeys
        server.consoleFile = settings.consoleFile
        server.remote.names.append(host.name)
        return server
    }

    private static func verifier(for oidc: OIDCSettings) -> JWTVerifier {
        let verifier = OIDCVerifier(oidc, now: now) { url in
            try await withDeadline(.seconds(10), "asking the OIDC issuer") {
                try await HTTPSession.with(trusting: oidc.ca.map { [$0] } ?? []) { try await $0.document(at: url) }
            }
        }
        return { try await verifier.verify($0) }
    }

    private var controls: DaemonControls {
        DaemonControls(
            log: { [log] in log.setting },
            setLog: { [log, logger] level in
                let setting = log.choose(level)
                logger.notice("log level set", metadata: ["level": "\(setting.level.rawValue)"])
                return setting
            }, recentLog: { [log] in log.recent($0) })
    }

    /// Reads the configuration again when it is told to, where it can.
    private func reloading(_ server: APIServer) -> [ServiceGroupConfiguration.ServiceConfiguration] {
        guard let configuration else { return [] }
        let service = ReloadService(keeper: configuration) { [log, settings] reading in
            log.configure(reading.logLevel)
            server.change(
                defaults: MachineDefaults(
                    cpus: reading.cpus, memory: reading.memory, accel: settings.accelerator, driver: settings.driver),
                rateLimit: RateLimit(configured: reading.rateLimit))
        }
        return [.init(service: service)]
    }

}
