package import CoveyAPI
package import CoveyModel
internal import CoveySystem
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import Glibc

/// Calls a daemon: model values in and out, ``CoveyError`` for every failure, a deadline on every call.
package struct CoveyClient: Sendable {
    typealias Transport = HTTP2ClientTransport.Posix

    /// The daemon; nil in its own process.
    package let endpoint: DaemonEndpoint?
    /// The tenant of every call.
    package private(set) var tenant: String
    /// The same if the user has named it, and else empty: some requests are then about all tenants.
    let namedTenant: String
    /// Whether the caller has a role for all tenants, without which it cannot list nodes.
    package private(set) var isClusterWide = true
    /// How long a call may take that is not a stream.
    package var timeout: Duration

    let outage = Outage()
    /// Tokens, roles and the caller's identity.
    package var access: AccessClient { AccessClient(client: self) }
    let grpc: GRPCClient<DaemonTransport>

    /// Runs `body` with a connection, which is cut behind it.
    ///
    /// - Parameters:
    ///   - endpoint: The daemon.
    ///   - tenant: The tenant of every call; nil is the caller's own.
    ///   - timeout: How long a call may take that is not a stream.
    /// - Throws: what `body` throws; ``ErrorCode/unavailable`` with what to do where there is no daemon.
    package static func connect<Result: Sendable>(
        to endpoint: DaemonEndpoint, tenant: String? = nil, timeout: Duration = .seconds(30),
        _ body: @escaping @Sendable (CoveyClient) async throws -> Result
    ) async throws -> Result {
        func with<T>(_ client: GRPCClient<DaemonTransport>, _ body: (CoveyClient) async throws -> T) async throws -> T {
            // Its end is not waited for: a program that has its answer ends, and the goodbye takes as long as the call.
            let connections = Task { try await client.runConnections() }
            defer { connections.cancel() }
            return try await body(CoveyClient(client, endpoint: endpoint, tenant: tenant, timeout: timeout))
        }
        switch endpoint {
        case .local(let path):
            let connections: LocalConnections
            do throws(SystemError) { connections = try LocalConnections(path: path) } catch {
                throw refusal(error, at: endpoint)
            }
            defer { connections.close() }
            let client = GRPCClient<DaemonTransport>(transport: .local(connections))
            return try await body(CoveyClient(client, endpoint: endpoint, tenant: tenant, timeout: timeout))
        case .remote(let api):
            let remote = try RemoteConnection(api)
            var failure: CoveyError?
            // A node may take connections and still not serve, so each gets its turn as the first.
            for first in api.servers.indices {
                let servers = Array(api.servers[first...] + api.servers[..<first])
                let transport = try await remote.transport(to: servers, config: http2Configuration)
                let result = try await with(
                    GRPCClient(transport: .remote(transport), interceptors: remote.interceptors)
                ) {
                    client -> Result? in
                    var client = client
                    do {
                        try await client.identify(within: .seconds(first + 1 < servers.count ? 5 : 20))
                    } catch let error as CoveyError where error.code == .unavailable || error.code == .deadline {
                        failure = error
                        return nil
                    }
                    return try await body(client)
                }
                if let result { return result }
            }
            throw remote.refusal(after: failure, at: endpoint)
        }
    }

    static var http2Configuration: Transport.Config {
        .defaults { config in
            config.connection.flushCoalescing = nil
            // Without allowWithoutCalls, the transport stops its pings for good when the first call has ended.
            config.connection.keepalive = .init(time: .seconds(30), timeout: .seconds(20), allowWithoutCalls: true)
            config.http2.maxFrameSize = 1 << 20
            config.backoff.initial = .milliseconds(50)
            config.backoff.max = .seconds(1)
        }
    }

    /// A client for a front end in the daemon's process. Errors: ``ErrorCode/unauthenticated``.
    ///
    /// - Parameter tenant: The tenant of every call; nil is the caller's own.
    package init(
        _ api: any InProcessAPI, for caller: OuterCaller, tenant: String? = nil, timeout: Duration = .seconds(30)
    ) async throws {
        self.init(GRPCClient(transport: .inProcess(api, caller)), endpoint: nil, tenant: tenant, timeout: timeout)
        if case .remote = caller { try await identify(within: timeout) }
    }

    private mutating func identify(within limit: Duration) async throws {
        let own = try await access.probe(within: limit)
        if namedTenant.isEmpty { tenant = own.tenant }
        isClusterWide = own.grants.contains { $0.tenant == nil }
    }

    private init(_ client: GRPCClient<DaemonTransport>, endpoint: DaemonEndpoint?, tenant: String?, timeout: Duration) {
        self.endpoint = endpoint
        (self.tenant, namedTenant) = (tenant ?? "\(Tenant.standard)", tenant ?? "")
        (self.timeout, grpc) = (timeout, client)
    }

    /// A new request id.
    package static func requestID() -> String {
        Identifier<Operation>(
            time: Timestamp(milliseconds: Int64(time(nil)) * 1000),
            random: (UInt64.random(in: .min ... .max), .random(in: .min ... .max))
        ).description
    }

    /// Why a local daemon cannot be reached; nil where its socket takes connections, and for a remote one.
    package static func unreachable(_ endpoint: DaemonEndpoint) -> CoveyError? {
        guard let socket = endpoint.socket else { return nil }
        do throws(SystemError) {
            _ = try connectUnix(socket)
            return nil
        } catch {
            return error.isErrno(EAGAIN) ? nil : refusal(error, at: endpoint)
        }
    }

    private static func refusal(_ error: SystemError, at endpoint: DaemonEndpoint) -> CoveyError {
        if error.isErrno(EACCES) || error.isErrno(EPERM) {
            return CoveyError(
                .unavailable, "permission denied for the covey daemon at \(endpoint)",
                remedy: "join the socket's group (setting socket.group) and log in again, or use sudo",
                retryable: false)
        }
        if error.isErrno(ENOENT) || error.isErrno(ECONNREFUSED) || error.isErrno(ENOTDIR) {
            return CoveyError(
                .unavailable, "the covey daemon is not running at \(endpoint)",
                remedy: "start it (covey daemon, or ./quickstart), or select another with --host or COVEY_HOST")
        }
        return CoveyError(.unavailable, "the covey daemon cannot be reached at \(endpoint)", cause: error)
    }

    /// Options of a call that answers once.
    var options: CallOptions {
        var options = streamOptions
        // This host's load says nothing of a remote daemon.
        options.timeout = endpoint == nil || endpoint?.socket != nil ? WorkClock.stretched(timeout) : timeout
        return options
    }

    /// The daemon has the deadline of a call that may wait for an image.
    func options(for steps: RunSteps) -> CallOptions { steps.pulls || steps.command != nil ? streamOptions : options }

    /// Options of a stream: no deadline, since the transport finds a daemon that is gone.
    var streamOptions: CallOptions {
        var options = CallOptions.defaults
        // Named for requests, it bounds what is received.
        options.maxRequestMessageBytes = 64 << 20
        return options
    }

    /// A call that may be repeated: a read, or a mutation with its request id.
    @_semantics("optimize.sil.specialize.generic.never")
    func repeatable<Result: Sendable>(_ body: @Sendable () async throws -> Result) async throws -> Result {
        var pause = Duration.milliseconds(100)
        for _ in 0..<3 {
            do {
                return try await reconnecting { try await once(body) }
            } catch let error as CoveyError where error.code == .outcomeUnknown {
                // The request id makes the repeat return the first result. The pause is back-off: nothing tells when a
                // store that could not say what became of a write is well again.
                try await Task.sleep(for: pause)
                pause *= 3
            }
        }
        return try await reconnecting { try await once(body) }
    }

    /// Repeats a call or a watch while the daemon restarts, for at most ``patience``.
    ///
    /// - Parameter includingStore: Whether to retry also when the daemon responds but its store is unavailable.
    @_semantics("optimize.sil.specialize.generic.never")
    package func reconnecting<Result: Sendable>(includingStore: Bool = false, _ body: () async throws -> Result)
        async throws -> Result
    {
        while true {
            do {
                return try await body()
            } catch let lost as CoveyError where lost.code == .unavailable {
                let isDaemon = lost.resource?.kind == "daemon"
                guard isDaemon || includingStore else { throw lost }
                guard outage.record() < CoveyClient.patience else {
                    guard isDaemon else { throw lost }
                    throw CoveyError(
                        .unavailable,
                        "lost the connection to the daemon and could not reconnect within "
                            + "\(CoveyClient.patience.text)",
                        remedy: "start it again; it resumes the requests that it had accepted (covey operation ls)",
                        cause: lost)
                }
                // No event announces that a daemon is back.
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }

    /// A call whose failure is told as what it is. It is repeated only if the daemon has turned it away and said when.
    @_semantics("optimize.sil.specialize.generic.never")
    func once<Result: Sendable>(_ body: @Sendable () async throws -> Result) async throws -> Result {
        var waited = Duration.zero
        while true {
            do {
                let result = try await body()
                outage.end()
                return result
            } catch {
                guard let delay = (error as? RPCError)?.retryDelay, waited + delay < CoveyClient.patience else {
                    throw translate(error)
                }
                // Longer each time, and at random, so that the callers who wait do not all come back at once.
                let pause = delay + max(waited / 2, .milliseconds(10)) * Double.random(in: 0...1)
                waited += pause
                try await Task.sleep(for: pause)
            }
        }
    }

    private func translate(_ error: any Error) -> CoveyError {
        guard let status = error as? RPCError else { return CoveyError.wrapping(error) }
        let sent = CoveyError(status)
        if let endpoint, sent.code == .unavailable, !Task.isCancelled, !status.isFromDaemon {
            outage.record()
            var lost = CoveyError(
                .unavailable, "the connection to the covey daemon at \(endpoint) was lost",
                remedy: "check that the daemon is running, then try again")
            if endpoint.socket == nil { lost.causes = [status.cause.map { "\($0)" } ?? status.message] }
            let daemon = ResourceReference("daemon", endpoint.socket ?? "\(endpoint)")
            return (CoveyClient.unreachable(endpoint) ?? lost).about(daemon)
        }
        if Task.isCancelled && sent.code != .cancelled && sent.remedy == nil {
            return CoveyError(.cancelled, "the call was cancelled")
        }
        if sent.code == .deadline, !status.isFromDaemon {
            return CoveyError(
                .deadline, "the covey daemon did not respond in time, and may still carry out the request",
                remedy: "check the host's load and `covey operation ls` before you try again")
        }
        return sent
    }

    /// All pages of a list.
    func pages<Item: Sendable>(
        _ page: @Sendable (String) async throws -> ([Item], String)
    ) async throws -> [Item] {
        var items: [Item] = []
        var token = ""
        repeat {
            let now = token
            let (more, next) = try await repeatable { try await page(now) }
            items += more
            token = next
        } while !token.isEmpty
        return items
    }

    /// A mutation, which is repeated safely.
    func mutate(
        _ call: @Sendable () async throws -> Covey_V1_VirtualMachineMutation
    ) async throws -> Mutation<VirtualMachine> {
        try await repeatable { try mutation(try await call()) }
    }

    func mutation(_ answer: Covey_V1_VirtualMachineMutation) throws -> Mutation<VirtualMachine> {
        Mutation(
            subject: try VirtualMachine(answer.virtualMachine),
            operation: answer.hasOperation ? try Operation(answer.operation) : nil,
            nodes: answer.nodes.map { NodeVerdict($0) })
    }

    /// How long a relay waits for a daemon that has gone to come back.
    package static let patience = Duration.seconds(20)

    /// For calls that wait for other nodes or for etcd.
    var longOptions: CallOptions {
        var options = options
        options.timeout = .seconds(120)
        return options
    }
}

/// The calls of one part of the API.
protocol ServiceClient: Sendable {
    var client: CoveyClient { get }
}

extension ServiceClient {
    var tenant: String { client.tenant }
    var options: CallOptions { client.options }
    var streamOptions: CallOptions { client.streamOptions }
}
