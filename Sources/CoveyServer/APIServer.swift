internal import CoveyAPI
package import CoveyModel
package import CoveyStorage
package import CoveyStore
internal import CoveySystem
package import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
package import Logging
internal import NIOPosix
internal import Synchronization

/// The API on a Unix socket and, in a cluster, on TCP for the other nodes.
package final class APIServer: Sendable {
    private let context: ServiceContext
    private let authorizer: any Authorizer
    private let descriptors: APIDescriptors
    private let logger: Logger
    private let shutdown = ShutdownSignal()
    private let health: HealthStatus
    private let limiter: CallLimiter
    private let audit: AuditLog?

    /// Makes a server; it touches nothing until ``run(onReady:)``.
    ///
    /// - Parameters:
    ///   - settings: What the configuration says.
    ///   - repositories: What is wanted and what was seen.
    ///   - gateway: The hosts.
    ///   - ids: Makes request ids for callers that give none.
    ///   - storeConditions: What is known of the store and of this process this moment.
    ///   - controls: What may be asked of this process.
    ///   - cluster: This host's membership.
    ///   - peers: Where calls for other nodes are forwarded.
    ///   - audit: Where calls are recorded.
    package init(
        settings: ServerSettings, repositories: Repositories, gateway: any NodeGateway, ids: IdentifierSource,
        storeConditions: @escaping @Sendable () -> [Condition] = { [] },
        controls: DaemonControls = DaemonControls(), authorizer: any Authorizer = SocketAuthorizer(),
        cluster: (any ClusterHost)? = nil, peers: PeerPool? = nil, audit: AuditLog? = nil, logger: Logger
    ) throws {
        var context = ServiceContext(
            repositories: repositories, gateway: gateway, settings: settings, ids: ids,
            storeConditions: storeConditions, controls: controls)
        (context.cluster, context.peers) = (cluster, peers)
        self.context = context
        let start = ContinuousClock.now
        limiter = CallLimiter(settings.rateLimit) { ContinuousClock.now - start }
        self.authorizer = authorizer
        self.audit = audit
        self.logger = logger
        descriptors = try APIDescriptors()
        health = HealthStatus(services: descriptors.services)
    }

    /// Serves by other settings from now on: what machines get by default, and how many calls a caller may make.
    package func change(defaults: MachineDefaults, rateLimit: RateLimit) {
        context.live.defaults = defaults
        limiter.change(rateLimit)
    }

    /// Keeps the facts of this node for when the store does not answer.
    package func remember(_ node: Node) { context.lastNode.set(node) }

    /// Binds the socket and serves until ``beginShutdown()`` or until it is cancelled; then the socket's file is gone.
    ///
    /// - Parameter onReady: Called once, when callers can connect.
    /// - Throws: ``ErrorCode/conflict`` where another daemon serves there.
    package func run(onReady: @escaping @Sendable () -> Void = {}) async throws {
        let socket = try ListeningSocket(path: context.settings.socket, group: context.settings.socketGroup)
        let transport = HTTP2ServerTransport.Posix(
            listeningSocketDescriptor: Int(try socket.duplicate()), transportSecurity: .plaintext,
            config: unixConfiguration)
        let server = makeServer(transport, callers: .peerCredentials)
        logger.info("serving", metadata: ["socket": "\(socket.path)"])
        do {
            try await withTaskCancellationHandler {
                try await withThrowingDiscardingTaskGroup { group in
                    group.addTask { try await server.serveUntilCancelled() }
                    group.addTask { [shutdown, health] in
                        await shutdown.wait()
                        health.set(serving: false)
                        server.beginGracefulShutdown()
                    }
                    // The socket listens already: who connects from here on is served.
                    onReady()
                }
            } onCancel: {
                beginShutdown()
            }
        } catch {
            try socket.remove()
            throw error
        }
        try socket.remove()
        logger.info("stopped serving")
    }

    /// Serves over another transport, all of whose callers are one; for tests and for surfaces in this process.
    package func run<Transport: ServerTransport>(transport: Transport, as caller: Caller) async throws {
        let server = makeServer(transport, callers: .fixed(caller))
        try await withTaskCancellationHandler {
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await server.serve() }
                group.addTask { [shutdown] in
                    await shutdown.wait()
                    server.beginGracefulShutdown()
                }
            }
        } onCancel: {
            beginShutdown()
        }
    }

    /// Serves the other nodes until it is cancelled; on a voter also those that want to join.
    package func servePeers(artifacts: any ArtifactSource, machines: any MachineReceiver) async throws {
        guard let host = context.cluster, let identity = host.identity else { return }
        let (tls, repositories) = (try NodeTLS(identity), context.repositories)
        func transport(_ port: UInt16, verifiesClients: Bool) throws -> HTTP2ServerTransport.Posix {
            var config = transportConfiguration
            if !verifiesClients { config.rpc.maxRequestPayloadSize = 64 << 10 }
            let ip = "\(identity.address.ip)"
            return HTTP2ServerTransport.Posix(
                address: ip.contains(":") ? .ipv6(host: ip, port: Int(port)) : .ipv4(host: ip, port: Int(port)),
                transportSecurity: try tls.server(verifiesClients: verifiesClients), config: config)
        }
        let api = makeServer(
            try transport(identity.address.port, verifiesClients: true),
            callers: .nodeCertificate { node in try await ifFound { try await repositories.nodes.get(node) } != nil },
            extra: [PeerService(nodes: repositories.nodes, host: host, artifacts: artifacts, machines: machines)])
        let enrollment = GRPCServer(
            transport: try transport(identity.address.joinPort, verifiesClients: false),
            services: [EnrollmentService(context, host: host, identity: identity, logger: logger)])
        do {
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await api.serveUntilCancelled() }
                if identity.isVoter { group.addTask { try await enrollment.serveUntilCancelled() } }
            }
        } catch {
            // The transport wraps a cancellation in an error of its own.
            try Task.checkCancellation()
            throw CoveyError(
                .unavailable, "cannot serve other nodes at \(identity.address): \(error)",
                remedy: "check that this host still has that address, and that its ports are free")
        }
    }

    /// Takes no new calls, ends the streams and lets the short calls finish.
    package func beginShutdown() { shutdown.raise() }

    private func makeServer<Transport: ServerTransport>(
        _ transport: Transport, callers: CallerSource, extra: [any RegistrableRPCService] = []
    ) -> GRPCServer<Transport> {
        let chain = CallChain(
            callers: callers, authorizer: authorizer, rules: MethodRules.table.merging(MethodRules.peers) { $1 },
            limiter: limiter, shutdown: shutdown, peers: context.peers, audit: audit, logger: logger)
        let auditing: [any RegistrableRPCService] = audit.map { [AuditService(context: context, log: $0)] } ?? []
        return GRPCServer(
            transport: transport,
            services: [
                VirtualMachineService(context), ShellService(context), ConsoleService(context), ImageService(context),
                RegistryService(context), KernelService(context),
                CatalogService(context), VolumeService(context), NetworkService(context), SnapshotService(context),
                PoolService(context),
                OperationService(context),
                MonitoringService(context), NodeService(context), SystemService(context), StreamService(context),
                EventService(context), HealthService(health),
                ClusterService(context: context), ReflectionService(descriptors),
                TenantService(repositories: context.repositories),
            ] + auditing + extra, interceptors: [chain])
    }

    private var transportConfiguration: HTTP2ServerTransport.Posix.Config {
        .defaults { config in
            config.rpc.maxRequestPayloadSize = Int(self.context.settings.largestMessage.bytes)
            config.http2.targetWindowSize = 8 << 20
            config.http2.maxFrameSize = 1 << 20
            config.connection.flushCoalescing = nil
            config.connection.keepalive = .init(
                time: .seconds(60), timeout: .seconds(20),
                clientBehavior: .init(minPingIntervalWithoutCalls: .seconds(10), allowWithoutCalls: true))
        }
    }

    private var unixConfiguration: HTTP2ServerTransport.Posix.Config {
        var config = transportConfiguration
        config.channelDebuggingCallbacks.onAcceptTCPConnection = PeerCredentials.accepted
        config.channelDebuggingCallbacks.onAcceptHTTP2Stream = PeerCredentials.opened
        return config
    }
}
