internal import CoveyAPI
package import CoveyModel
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

    private let callers: CallerSource
    private let authorizer: any Authorizer
    private let rules: [String: MethodRule]
    private let limiter: CallLimiter
    private let shutdown: ShutdownSignal
    private let logger: Logger
    /// Where calls are forwarded; nil outside a cluster.
    private let peers: PeerPool?
    private let audit: AuditLog?

    /// Makes a chain. `elapsed` is the time since some fixed instant.
    package init(
        callers: CallerSource, authorizer: any Authorizer, rules: [String: MethodRule] = MethodRules.table,
        limit: RateLimit, elapsed: @escaping @Sendable () -> Duration, shutdown: ShutdownSignal, logger: Logger
    ) {
        self.init(
            callers: callers, authorizer: authorizer, rules: rules, limiter: CallLimiter(limit, now: elapsed),
            shutdown: shutdown, logger: logger)
    }

    init(
        callers: CallerSource, authorizer: any Authorizer, rules: [String: MethodRule] = MethodRules.table,
        limiter: CallLimiter, shutdown: ShutdownSignal, peers: PeerPool? = nil, audit: AuditLog? = nil, logger: Logger
    ) {
        self.audit = audit
        self.peers = peers
        self.callers = callers
        self.authorizer = authorizer
        self.rules = rules
        self.limiter = limiter
        self.shutdown = shutdown
        self.logger = logger
    }

    package func intercept<Input: Sendable, Output: Sendable>(
        request: StreamingServerRequest<Input>, context: ServerContext,
        next: @Sendable (StreamingServerRequest<Input>, ServerContext) async throws -> StreamingServerResponse<Output>
    ) async throws -> StreamingServerResponse<Output> {
        let method = context.descriptor.fullyQualifiedMethod
        let audited = audit.map { AuditedCall($0, method: context.descriptor, source: source(of: context)) }
        do {
            let caller = try await caller(of: request.metadata, context)
            audited?.identify(caller)
            // A forwarded call has been counted by the node that took it.
            if caller.node == nil { try limiter.take(caller) }
            guard let rule = rules[method] else {
                throw CoveyError(.denied, "method \(method) has no access rule and is denied")
            }
            if shutdown.isRaised { throw CallChain.stopping }
            let gate = FirstMessage(
                method: method, rule: rule, caller: caller, authorizer: authorizer, audited: audited)
            let messages = ReplayableMessages(
                RPCAsyncSequence(wrapping: AdmittedMessages(base: request.messages, gate: gate)))
            let admitted = StreamingServerRequest(
                metadata: request.metadata, messages: RPCAsyncSequence(wrapping: messages))
            var contents: StreamingServerResponse<Output>.Contents
            do {
                contents = try await Caller.$current.withValue(caller) {
                    try await HostRights.$ofCaller.withValue(rights(of: request.metadata)) {
                        try await next(admitted, context).accepted.get()
                    }
                }
            } catch let other as OnOtherNode {
                contents = .init(metadata: [:]) { _ in throw other }
            }
            let produce = contents.producer
            contents.producer = { writer in
                do {
                    let trailers = try await untilLeft(context) {
                        do {
                            return try await Caller.$current.withValue(caller) { try await produce(writer) }
                        } catch let other as OnOtherNode {
                            // A call is forwarded at most once.
                            guard let peers, caller.node == nil else { throw other.refusal }
                            try await peers.forward(context.descriptor, to: other.node, messages, responses: writer)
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
        } catch {
            await audited?.end(error)
            throw failed(method, error)
        }
    }

    private func source(of context: ServerContext) -> String {
        if case .nodeCertificate = callers { context.remotePeer } else { "socket" }
    }

    private func caller(of metadata: GRPCCore.Metadata, _ context: ServerContext) async throws -> Caller {
        switch callers {
        case .fixed(let caller): return caller
        case .nodeCertificate(let isMember):
            guard let node = NodeTLS.peer(of: context), try await isMember(node) else {
                throw CoveyError(.unauthenticated, "the client certificate is not that of a node of this cluster")
            }
            return Caller(node: node)
        case .peerCredentials:
            let named = metadata[stringValues: CallChain.peerKey].first { _ in true }
            guard let named, let uid = UInt32(named) else {
                throw CoveyError(.unauthenticated, "cannot identify the calling user")
            }
            return Caller(uid: uid)
        }
    }

    private func rights(of metadata: GRPCCore.Metadata) -> HostRights? {
        switch callers {
        case .fixed, .nodeCertificate: nil
        case .peerCredentials:
            metadata[stringValues: CallChain.rightsKey].first { _ in true }.flatMap { HostRights($0) }
        }
    }

    /// Runs a call until it is done, its caller leaves or its deadline passes, or the server stops.
    private func untilLeft<Result: Sendable>(
        _ context: ServerContext, _ body: @escaping @Sendable () async throws -> Result
    ) async throws -> Result {
        try await withThrowingTaskGroup(of: Result?.self) { group in
            group.addTask {
                let connection = Caller.Connection { context.cancellation.isCancelled && !shutdown.isRaised }
                return try await Caller.$connection.withValue(connection, operation: body)
            }
            group.addTask {
                try await context.cancellation.cancelled
                throw CoveyError(.cancelled, "the client disconnected or its deadline expired")
            }
            group.addTask {
                await shutdown.wait()
                if Task.isCancelled { return nil }
                throw CallChain.stopping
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

/// What the first message of a call is checked for.
private struct FirstMessage: Sendable {
    let method: String
    let rule: MethodRule
    let caller: Caller
    let authorizer: any Authorizer
    let audited: AuditedCall?

    func admit(_ message: some Sendable) async throws {
        audited?.describe(message)
        let scope = message as? any CallScope
        if let id = scope?.scopeRequestID { try checkRequestID(id) }
        switch rule {
        case .open: return
        case .host(let permission): try await authorizer.authorize(caller, permission, tenant: nil)
        case .tenant(let permission):
            guard let name = scope?.scopeTenant else {
                throw CoveyError(.internalError, "the \(method) request does not specify a tenant")
            }
            try await authorizer.authorize(caller, permission, tenant: try Tenant(named: name))
        }
        // A forwarded call has been recorded by the node that took it.
        if rule.isAudited, caller.node == nil { await audited?.begin() }
    }

    private func checkRequestID(_ id: String) throws(CoveyError) {
        let valid = id.utf8.count <= 128 && id.utf8.allSatisfy { (33...126).contains($0) }
        guard valid else {
            throw CoveyError(
                .invalid, "the request id must be at most 128 printable ASCII characters",
                remedy: "use a random UUID for each request, and reuse it for retries")
        }
    }
}

extension Tenant {
    /// A tenant by the name of a request; an empty one is the standard tenant.
    package init(named name: String) throws(CoveyError) {
        self = name.isEmpty ? .standard : try Tenant(name)
    }
}

/// A call's messages, the first of which is checked before anybody sees it.
private struct AdmittedMessages<Message: Sendable>: AsyncSequence, Sendable {
    typealias Element = Message

    let base: RPCAsyncSequence<Message, any Error>
    let gate: FirstMessage

    struct Iterator: AsyncIteratorProtocol {
        var base: RPCAsyncSequence<Message, any Error>.AsyncIterator
        let gate: FirstMessage
        var first = true

        mutating func next() async throws -> Message? {
            guard let message = try await base.next() else { return nil }
            if first {
                try await gate.admit(message)
                first = false
            }
            return message
        }

        mutating func next(isolation actor: isolated (any Actor)?) async throws(any Error) -> Message? {
            guard let message = try await base.next(isolation: actor) else { return nil }
            if first {
                try await gate.admit(message)
                first = false
            }
            return message
        }
    }

    func makeAsyncIterator() -> Iterator { Iterator(base: base.makeAsyncIterator(), gate: gate) }
}
