internal import CoveyAPI
internal import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories
internal import CoveySystem
package import GRPCCore
internal import GRPCProtobuf
package import Logging

/// What every call passes: caller, rate limit, permission, tenant, request id, deadline, audit, forwarding, error mapping.
package struct CallChain: ServerInterceptor {
    /// The metadata key under which the transport says who the peer is; what a client sends under it is dropped.
    package static let peerKey = "covey-peer-uid"
    /// The same for what the peer may do on this host, as ``HostRights/text``.
    package static let rightsKey = "covey-peer-rights"
    /// The id of the token for which a front end acts.
    static let delegateKey = "covey-delegate"
    /// How long a remote caller waits for the news that it is throttled. One that ignores the retry delay is slowed by it.
    /// It varies, or that caller's loops would all come back at the same moment, and hold up everybody else.
    private static var throttlingPause: Duration { .milliseconds(Int.random(in: 200...800)) }

    private let callers: CallerSource
    private let rules: [String: MethodRule]
    private let limiter: CallLimiter
    private let shutdown: Latch
    private let logger: Logger
    /// Where calls are forwarded; nil outside a cluster.
    private let peers: PeerPool?
    private let audit: AuditLog?
    private let diskGate: DiskGate?

    /// Makes a chain. `elapsed` is the time since some fixed instant.
    package init(
        callers: CallerSource, rules: [String: MethodRule] = APIServices.rules, limit: RateLimit,
        elapsed: @escaping @Sendable () -> Duration, shutdown: Latch, logger: Logger
    ) {
        self.init(
            callers: callers, rules: rules, limiter: CallLimiter(limit, now: elapsed), shutdown: shutdown,
            logger: logger)
    }

    init(
        callers: CallerSource, rules: [String: MethodRule] = APIServices.rules, limiter: CallLimiter,
        shutdown: Latch, peers: PeerPool? = nil, audit: AuditLog? = nil, diskGate: DiskGate? = nil, logger: Logger
    ) {
        self.audit = audit
        self.diskGate = diskGate
        self.peers = peers
        self.callers = callers
        self.rules = rules
        self.limiter = limiter
        self.shutdown = shutdown
        self.logger = logger
    }

    package func intercept<Input: Sendable, Output: Sendable>(
        request: StreamingServerRequest<Input>, context: ServerContext,
        next: @Sendable (StreamingServerRequest<Input>, ServerContext) async throws -> StreamingServerResponse<Output>
    ) async throws -> StreamingServerResponse<Output> {
        let (method, type) = (context.descriptor.fullyQualifiedMethod, context.descriptor.type)
        let audited = audit.map { AuditedCall($0, method: context.descriptor, source: source(of: context)) }
        do {
            guard let rule = rules[method] else {
                throw CoveyError(.denied, "method \(method) has no access rule and is denied")
            }
            let (caller, confirm) = try await identify(request.metadata, context, rule)
            audited?.identify(caller)
            // A forwarded call has been counted by the node that took it.
            let streamsInput = type != .unary && type != .serverStreaming
            let ticket =
                caller.node == nil
                ? try await limiter.admit(caller, rule.class, method: method, streamsInput: streamsInput) : nil
            if shutdown.isRaised { throw CallChain.stopping }
            try rule.admit(caller)
            try await diskGate?.admit(rule)
            let gate = MessageGate(
                method: method, rule: rule, caller: caller, audited: audited, confirm: confirm,
                streamsInput: streamsInput)
            let messages = ReplayableMessages(
                RPCAsyncSequence(wrapping: AdmittedMessages(base: request.messages, gate: gate)))
            let admitted = StreamingServerRequest(
                metadata: request.metadata, messages: RPCAsyncSequence(wrapping: messages))
            let rights = rights(of: request.metadata)
            var contents: StreamingServerResponse<Output>.Contents
            do {
                contents = try await acting(caller, rule, audited) {
                    try await HostRights.$ofCaller.withValue(rights) {
                        try await next(admitted, context).accepted.get()
                    }
                }
            } catch let other as OnOtherNode {
                contents = .init(metadata: [:]) { _ in throw other }
            }
            let produce = contents.producer
            contents.producer = { plain in
                let hiding: HidingWriter<Output> = HidingWriter(base: plain, method: method) {
                    rule.showsValues(to: caller, tenant: messages.tenant)
                }
                let shown: RPCWriter<Output> = caller.rights == nil ? plain : RPCWriter(wrapping: hiding)
                let writer = audited.map { RPCWriter(wrapping: AuditedWriter(base: shown, call: $0)) } ?? shown
                defer { ticket?.close() }
                do {
                    let trailers = try await untilLeft(context, confirm: type == .unary ? nil : confirm) {
                        do {
                            return try await acting(caller, rule, audited) {
                                try await HostRights.$ofCaller.withValue(rights) { try await produce(writer) }
                            }
                        } catch let other as OnOtherNode {
                            // A call is forwarded at most once.
                            guard let peers, caller.node == nil else { throw other.refusal }
                            try await peers.forward(
                                context.descriptor, to: other.node, for: caller, messages, responses: writer)
                            return [:]
                        }
                    }
                    await audited?.end(nil)
                    return trailers
                } catch {
                    await audited?.end(error)
                    throw failed(method, error)
                }
            }
            return StreamingServerResponse(accepted: .success(contents))
        } catch let throttled as Throttled {
            if case .remote = callers { try await Task.sleep(for: Self.throttlingPause) }
            throw throttled.delay.map { RPCError(throttled.error, retryAfter: $0) } ?? failed(method, throttled.error)
        } catch {
            await audited?.end(error)
            throw failed(method, error)
        }
    }

    private func acting<T>(
        _ caller: Caller, _ rule: MethodRule, _ audited: AuditedCall?, _ body: () async throws -> T
    ) async throws -> T {
        try await ResolvedName.$observer.withValue(.init { audited?.note($0, rule) }) {
            try await AuditedCall.$current.withValue(audited) {
                try await Caller.$current.withValue(caller) {
                    try await MethodRule.$current.withValue(rule, operation: body)
                }
            }
        }
    }

    private func source(of context: ServerContext) -> String {
        guard case .remote = callers else { return "socket" }
        // It begins with `ipv4:`, `ipv6:` or `http:`.
        return String(context.remotePeer.drop { $0 != ":" }.dropFirst())
    }

    /// The caller and, for one with a credential, a check that it still holds.
    private func identify(_ metadata: GRPCCore.Metadata, _ context: ServerContext, _ rule: MethodRule) async throws
        -> (Caller, MessageGate.Confirmation?)
    {
        switch callers {
        case .fixed(let caller): return (caller, nil)
        case .peerCredentials:
            let named = metadata[stringValues: CallChain.peerKey].first { _ in true }
            guard let named, let uid = UInt32(named) else {
                throw CoveyError(.unauthenticated, "cannot identify the calling user")
            }
            return (Caller(uid: uid), nil)
        case .remote(let authenticator, let acceptsDelegates):
            let certificate = TLSListener.certificate(of: context)
            if let node = certificate?.node { return (try await authenticator.caller(node: node, metadata), nil) }
            let address = String(source(of: context).reversed().drop { $0 != ":" }.dropFirst().reversed())
            if rule.scope == .anybody { return (Caller("address:\(address)", rights: Rights()), nil) }
            let header = metadata[stringValues: "authorization"].first { _ in true }
            let delegated = acceptsDelegates ? metadata[stringValues: Self.delegateKey].first { _ in true } : nil
            return try await authenticator.logIn(header, certificate, from: address, limiter, delegated: delegated)
        }
    }

    private func rights(of metadata: GRPCCore.Metadata) -> HostRights? {
        switch callers {
        case .fixed, .remote: nil
        case .peerCredentials:
            metadata[stringValues: CallChain.rightsKey].first { _ in true }.flatMap { HostRights($0) }
        }
    }

    /// Runs a call until it is done, its caller leaves or loses its rights, its deadline passes, or the server stops.
    private func untilLeft<Result: Sendable>(
        _ context: ServerContext, confirm: MessageGate.Confirmation?,
        _ body: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask { try await Caller.$shutdown.withValue(shutdown, operation: body) }
            group.addTask {
                try await context.cancellation.cancelled
                // The transport also cancels its calls when the server shuts down.
                if shutdown.isRaised { throw CallChain.stopping }
                throw CoveyError(.cancelled, "the client disconnected or its deadline expired")
            }
            group.addTask {
                await shutdown.wait()
                if Task.isCancelled { return nil }
                throw CallChain.stopping
            }
            if let confirm {
                group.addTask {
                    while true {
                        try await Task.sleep(for: .seconds(1))
                        do { try await confirm() } catch let error as CoveyError where error.code != .unavailable {
                            throw error
                        }
                    }
                }
            }
            defer { group.cancelAll() }
            while let result = try await group.next() {
                if let result { return result }
            }
            throw CancellationError()
        }
    }

    private static let stopping = CoveyError(
        .unavailable, "the covey daemon is stopping", remedy: "try again after it restarts; VMs keep running",
        resource: ResourceReference("daemon", "covey"))

    /// The error as it travels.
    private func failed(_ method: String, _ error: any Error) -> RPCError {
        if let error = error as? RPCError { return error }
        let known = CoveyError.wrapping(error)
        logger.log(
            level: known.code == .internalError ? .error : .debug, "call failed",
            metadata: ["method": "\(method)", "code": "\(known.code.rawValue)", "error": "\(known.description)"])
        return RPCError(known.rpcStatus)
    }
}
