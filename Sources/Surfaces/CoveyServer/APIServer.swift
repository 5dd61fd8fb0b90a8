package import CoveyAPI
internal import CoveyHTTP
package import CoveyModel
package import CoveyRepositories
package import CoveyStorage
package import CoveySystem
package import CoveyTelemetry
package import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
package import Logging
internal import NIOPosix
internal import Synchronization

/// The API on a Unix socket, and on TCP for remote users and other nodes.
package final class APIServer: Sendable {
    private let context: ServiceContext
    private let authenticator: Authenticator
    private let descriptors: APIDescriptors
    private let logger: Logger
    private let shutdown = Latch()
    private let health: HealthStatus
    private let limiter: CallLimiter
    private let audit: AuditLog?
    private let diskGate: DiskGate?

    /// Makes a server; it touches nothing until ``run(after:onReady:)``.
    ///
    /// - Parameters:
    ///   - settings: What the configuration says.
    ///   - repositories: What is wanted and what was seen.
    ///   - gateway: The hosts.
    ///   - ids: Makes request ids for callers that give none.
    ///   - storeConditions: What is known of the store and of this process this moment.
    ///   - controls: What may be asked of this process.
    ///   - verifyJWT: Nil accepts no JWTs.
    ///   - cluster: This host's membership.
    ///   - peers: Where calls for other nodes are forwarded.
    ///   - audit: Where calls are recorded.
    ///   - reserve: Space for calls on a full disk.
    package init(
        settings: ServerSettings, repositories: Repositories, gateway: any NodeGateway, ids: IdentifierSource,
        storeConditions: @escaping @Sendable () -> [Condition] = { [] },
        controls: DaemonControls = DaemonControls(), verifyJWT: JWTVerifier? = nil,
        cluster: (any ClusterHost)? = nil, peers: PeerPool? = nil, audit: AuditLog? = nil, reserve: DiskReserve? = nil,
        logger: Logger
    ) throws {
        let context = ServiceContext(
            repositories: repositories, gateway: gateway, settings: settings, ids: ids,
            storeConditions: storeConditions, controls: controls, cluster: cluster, peers: peers)
        self.context = context
        limiter = CallLimiter(settings.rateLimit, remote: settings.remote.limits, now: context.elapsed)
        authenticator = Authenticator(
            context.access, nodes: repositories.nodes, now: repositories.now, verify: verifyJWT)
        self.audit = audit
        diskGate = reserve.map { DiskGate(reserve: $0, refusesCreation: peers == nil) }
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
    /// - Parameters:
    ///   - listeners: Are raised when the other listeners are bound. No call is answered before.
    ///   - onReady: Called once, when callers can connect.
    /// - Throws: ``ErrorCode/conflict`` where another daemon serves there.
    package func run(after listeners: [Latch] = [], onReady: @escaping @Sendable () -> Void = {}) async throws {
        let socket = try ListeningSocket(path: context.settings.socket, group: context.settings.socketGroup)
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        let framed = FramedTransport(reactor: reactor, largestMessage: Int(context.settings.largestMessage.bytes))
        var config = unixConfiguration
        config.channelDebuggingCallbacks.onBindTCPListener = framed.attach
        let transport = HTTP2ServerTransport.Posix(
            listeningSocketDescriptor: Int(try socket.duplicate()), transportSecurity: .plaintext, config: config)
        let server = makeServer(transport, callers: .peerCredentials)
        let framedServer = makeServer(framed, callers: .peerCredentials)
        logger.info("serving", metadata: ["socket": "\(socket.path)"])
        do {
            try await withDeadline(.seconds(120), "binding the daemon's listeners") {
                for listener in listeners { await listener.wait() }
            }
            try Task.checkCancellation()
            try await withTaskCancellationHandler {
                try await withThrowingDiscardingTaskGroup { group in
                    group.addTask { try await server.serveUntilCancelled() }
                    group.addTask { try await framedServer.serveUntilCancelled() }
                    group.addTask { [shutdown, health] in
                        await shutdown.wait()
                        health.set(serving: false)
                        framedServer.beginGracefulShutdown()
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

    /// Serves over another transport, all of whose callers are one; for tests.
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

    /// Runs the scheduled drills of backups until it is cancelled.
    package func runDrills(clock: StoreClock = StoreClock()) async throws {
        try await DrillScheduler(context: context, clock: clock, logger: logger).run()
    }

    /// Serves front ends in this process while `body` runs.
    package func withInProcessAPI(_ body: (any InProcessAPI) async throws -> Void) async throws {
        let api = FrontEndAPI(access: context.access)
        async let _ = makeServer(api.local, callers: .peerCredentials).serve()
        async let _ = makeServer(api.remote, callers: .remote(authenticator, acceptsDelegates: true)).serve()
        async let _ = makeServer(api.guest, callers: .fixed(.guest)).serve()
        for transport in [api.local, api.remote, api.guest] { await transport.waitUntilStarted() }
        try await body(api)
    }

    /// Serves remote users and other nodes until it is cancelled; on a voter also hosts that want to join.
    ///
    /// - Parameters:
    ///   - node: What other nodes ask of this one; nil on a standalone host.
    ///   - onListening: Gets the port of the first address, once all are bound.
    package func serveTCP(
        node: (artifacts: any ArtifactSource, machines: any MachineReceiver)? = nil,
        onListening: @escaping @Sendable (UInt16) -> Void = { _ in }
    ) async throws {
        let (identity, remote) = (context.cluster?.identity, context.settings.remote)
        let addresses = [remote.listen, identity.flatMap { remote.covers($0.address) ? nil : $0.address }].compactMap(
            \.self)
        let listener = try TLSListener(makeCertificate(), node: identity)
        var config = transportConfiguration
        config.connection.maxIdleTime = .seconds(1800)
        config.channelDebuggingCallbacks.onAcceptTCPConnection = listener.accepted
        var extra: [any RegistrableRPCService] = []
        if let node, let host = context.cluster {
            let nodes = context.repositories.nodes
            extra = [
                PeerService(
                    nodes: nodes, host: host, artifacts: node.artifacts, machines: node.machines,
                    keys: context.settings.secretKeys, local: context)
            ]
        }
        try await withThrowingDiscardingTaskGroup { group in
            var transports: [HTTP2ServerTransport.Posix] = []
            for address in addresses {
                let transport = HTTP2ServerTransport.Posix(
                    address: .init(address), transportSecurity: .plaintext, config: config)
                let server = makeServer(transport, callers: .remote(authenticator), extra: extra)
                group.addTask { try await Self.serve(server, at: address) }
                transports.append(transport)
            }
            if let host = context.cluster, let identity, identity.isVoter {
                let address = NodeAddress(ip: identity.address.ip, port: identity.address.joinPort)
                var config = transportConfiguration
                config.rpc.maxRequestPayloadSize = 64 << 10
                let transport = HTTP2ServerTransport.Posix(
                    address: .init(address), transportSecurity: try NodeTLS(identity).enrollmentServer(), config: config
                )
                let enrollment = GRPCServer(
                    transport: transport,
                    services: [EnrollmentService(context, host: host, identity: identity, logger: logger)])
                group.addTask { try await Self.serve(enrollment, at: address) }
                transports.append(transport)
            }
            if let port = await Self.boundPorts(of: transports)?.first { onListening(port) }
        }
    }

    /// Nil if one of them cannot be bound.
    private static func boundPorts(of transports: [HTTP2ServerTransport.Posix]) async -> [UInt16]? {
        var ports: [UInt16] = []
        for transport in transports {
            // Its server reports the failure.
            guard let address = try? await transport.listeningAddress else { return nil }
            ports.append(UInt16(address.ipv4?.port ?? address.ipv6?.port ?? 0))
        }
        return ports
    }

    /// Is raised when `http.listen` is bound; nil without that setting.
    package var httpListening: Latch? { context.settings.remote.http == nil ? nil : context.http.listening }

    /// Serves the HTTP API and the web console until it is cancelled; at `http.listen` also health checks and metrics.
    ///
    /// - Parameter recorded: The metrics that are not read from the store or the node.
    package func serveHTTP(recorded: @escaping @Sendable () -> [MetricFamily] = { [] }) async throws {
        try await serveHTTP(limits: HTTPLimits(), recorded: recorded)
    }

    func serveHTTP(limits: HTTPLimits, recorded: @escaping @Sendable () -> [MetricFamily]) async throws {
        let monitoring = MonitoringRoutes(
            context: context, authenticator: authenticator, limiter: limiter, audit: audit, shutdown: shutdown,
            recorded: recorded)
        try await context.http.run { address, onListening in
            let transport = DirectTransport()
            let server = makeServer(transport, callers: .remote(authenticator))
            let site = try HTTPSite(
                context, transport: transport, monitoring: context.settings.remote.http == nil ? nil : monitoring)
            async let _ = server.serve()
            await transport.waitUntilStarted()
            try await withInProcessAPI { api in
                let frontEnd = context.settings.httpFrontEnd?(api)
                try await HTTPListener(certificate: makeCertificate().current, limits: limits) { exchange in
                    if try await frontEnd?.serve(exchange) != true { try await site.respond(exchange) }
                }.serve(at: address, onListening: onListening)
            }
        }
    }

    private func makeCertificate() -> APICertificate {
        let remote = context.settings.remote
        let addresses = [remote.listen, remote.http, context.cluster?.identity?.address].compactMap { $0?.ip }
        return APICertificate(
            context.repositories.access, cache: context.access,
            names: Set(addresses).map { "\($0)" } + remote.names + ["*.\(HTTPListener.loopbackDomain)"])
    }

    private static func serve(_ server: GRPCServer<HTTP2ServerTransport.Posix>, at address: NodeAddress) async throws {
        do { try await server.serveUntilCancelled() } catch {
            // The transport wraps a cancellation in an error of its own.
            try Task.checkCancellation()
            throw CoveyError(
                .unavailable, "cannot listen at \(address): \(error)",
                remedy: "check that this host has that address, and that the port is free")
        }
    }

    /// Takes no new calls, ends the streams and lets the short calls finish.
    package func beginShutdown() { shutdown.raise() }

    private func makeServer<Transport: ServerTransport>(
        _ transport: Transport, callers: CallerSource, extra: [any RegistrableRPCService] = []
    ) -> GRPCServer<Transport> {
        let chain = CallChain(
            callers: callers, rules: APIServices.rules.merging(PeerService.declaration.rules) { $1 },
            limiter: limiter, shutdown: shutdown, peers: context.peers, audit: audit, diskGate: diskGate,
            logger: logger)
        var services = extra + [HealthService(health), ReflectionService(descriptors)]
        for service in APIServices.all { services.append(service.init(context: context)) }
        if let audit { services.append(AuditService(context: context, log: audit)) }
        return GRPCServer(
            transport: transport, services: services, interceptors: [CallObserver(logger: logger), chain])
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

extension GRPCNIOTransportCore.SocketAddress {
    fileprivate init(_ address: NodeAddress) {
        switch address.ip {
        case .v4: self = .ipv4(host: "\(address.ip)", port: Int(address.port))
        case .v6: self = .ipv6(host: "\(address.ip)", port: Int(address.port))
        }
    }
}
