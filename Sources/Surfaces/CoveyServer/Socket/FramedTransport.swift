internal import CoveyHTTP
internal import CoveyRPC
internal import CoveySystem
internal import GRPCCore
internal import Glibc
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Serves the connections to the Unix socket that speak ``CallFrame``s. It leaves the others to the HTTP/2 transport.
final class FramedTransport: ServerTransport {
    typealias Bytes = [UInt8]
    private typealias Handler = @Sendable (RPCStream<Inbound, Outbound>, ServerContext) async -> Void

    /// A connection whose protocol is not known yet.
    private struct Accepted: Sendable {
        let socket: ByteStream
        /// Is told whether the connection speaks HTTP/2. Otherwise NIO closes its own descriptor.
        let verdict: EventLoopPromise<Bool>
    }

    private struct Open {
        let connection: CallConnection
        /// Whether it has named its method. Until then it is only an idle connection of a caller who may open the socket.
        var isCalling = false
    }

    /// Holds each connection back from the HTTP/2 transport until its first byte is known.
    private final class Sorter: ChannelInboundHandler {
        typealias InboundIn = any Channel
        private let accepted: AsyncStream<Accepted>.Continuation
        private let reactor: Reactor

        init(_ accepted: AsyncStream<Accepted>.Continuation, reactor: Reactor) {
            self.accepted = accepted
            self.reactor = reactor
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let child = unwrapInboundIn(data)
            let listener = context.channel
            child.eventLoop.flatSubmit { [accepted, reactor] () -> EventLoopFuture<Bool> in
                let copy = try? child.pipeline.syncOperations.withUnsafeTransportIfAvailable(
                    of: NIOBSDSocket.Handle.self
                ) {
                    fcntl($0, F_DUPFD_CLOEXEC, 3)
                }
                guard let copy, copy >= 0, let socket = try? ByteStream(FileDescriptor(owning: copy), reactor: reactor)
                else { return child.eventLoop.makeSucceededFuture(false) }
                let verdict = child.eventLoop.makePromise(of: Bool.self)
                let connection = Accepted(socket: socket, verdict: verdict)
                if case .terminated = accepted.yield(connection) { verdict.succeed(false) }
                return verdict.futureResult
            }.hop(to: context.eventLoop).assumeIsolated().whenSuccess { isHTTP2 in
                guard isHTTP2, listener.isActive else { return child.close(promise: nil) }
                context.fireChannelRead(data)
                context.fireChannelReadComplete()
            }
        }
    }

    private static let heartbeatInterval = Duration.seconds(15)
    /// An unfinished frame is given up at the fifth heartbeat, after 60 to 75 s.
    private static let framePatience: Int = 5
    /// The bytes of unfinished frames for each user.
    private static let frameBudget: Int = 128 << 20
    /// How long after the shutdown a caller may take to read its last frames.
    private static let closingLimit = Duration.seconds(10)

    private let reactor: Reactor
    private let largestMessage: Int
    private let methods = Mutex<[String: MethodDescriptor]>([:])
    private let accepted = AsyncStream<Accepted>.makeStream()
    private let stopping = Latch()
    private let open = Mutex<[Int32: Open]>([:])
    private let budgets: Mutex<[UInt32: FrameBudget]> = Mutex([:])

    init(reactor: Reactor, largestMessage: Int) {
        self.reactor = reactor
        self.largestMessage = largestMessage
    }

    /// Takes its connections from the listening channel of an HTTP/2 transport.
    @Sendable func attach(to listener: any Channel) -> EventLoopFuture<Void> {
        listener.eventLoop.makeCompletedFuture {
            try listener.pipeline.syncOperations.addHandler(
                Sorter(accepted.continuation, reactor: reactor), position: .first)
        }
    }

    func configure(context: GRPCServerContext) {
        methods.withLock { for method in context.methods { $0[method.fullyQualifiedMethod] = method } }
    }

    func beginGracefulShutdown() {
        stopping.raise()
        accepted.continuation.finish()
    }

    func listen(streamHandler: @escaping @Sendable (RPCStream<Inbound, Outbound>, ServerContext) async -> Void) async {
        await withTaskGroup(of: Void.self) { outer in
            outer.addTask { try? await self.supervise() }
            await withDiscardingTaskGroup { group in
                // After a cancellation the stream still returns what it holds, so every connection gets its verdict.
                for await connection in accepted.stream {
                    group.addTask { await self.serve(connection, streamHandler) }
                }
            }
            outer.cancelAll()
        }
    }

    private func serve(_ accepted: Accepted, _ handler: Handler) async {
        let connection = CallConnection(accepted.socket, reactor: reactor, largestFrame: largestMessage)
        let key = accepted.socket.raw
        open.withLock { $0[key] = Open(connection: connection) }
        defer { open.withLock { $0[key] = nil } }
        let first = stopping.isRaised ? nil : try? await firstByte(of: accepted.socket)
        let isFramed = first == CallFrame.greeting.first
        accepted.verdict.succeed(first != nil && !isFramed)
        guard isFramed else { return }
        defer { connection.abort(with: CancellationError()) }
        guard let peer = UnixPeer(socket: accepted.socket.raw), let groups = peer.groups else { return }
        connection.limit(by: budget(of: peer.uid))
        guard (try? await connection.greet()) == true, case .method(let name)? = try? await connection.read()
        else { return }
        open.withLock { $0[key]?.isCalling = true }
        let rights = HostRights(uid: peer.uid, gid: peer.gid, groups: groups)
        let descriptor = methods.withLock { $0[name] } ?? MethodDescriptor(fullyQualifiedService: "", method: name)
        let stream = connection.serverStream(
            descriptor, identity: [CallChain.peerKey: "\(peer.uid)", CallChain.rightsKey: rights.text])
        await withServerContextRPCCancellationHandle { cancellation in
            await withDiscardingTaskGroup { group in
                group.addTask { if (try? await connection.waitForHangup()) != nil { cancellation.cancel() } }
                await handler(
                    stream,
                    ServerContext(
                        descriptor: descriptor, remotePeer: "unix:", localPeer: "", cancellation: cancellation))
                group.cancelAll()
            }
        }
    }

    private func budget(of user: UInt32) -> FrameBudget {
        budgets.withLock { budgets in
            let budget: FrameBudget = budgets[user] ?? FrameBudget(bytes: Self.frameBudget)
            budgets[user] = budget
            return budget
        }
    }

    /// Leaves the byte in the socket.
    private func firstByte(of socket: ByteStream) async throws -> UInt8 {
        var byte: UInt8 = 0
        while true {
            let count = recv(socket.raw, &byte, 1, Int32(MSG_PEEK))
            if count == 1 { return byte }
            guard count < 0, errno == EAGAIN || errno == EINTR else { throw CancellationError() }
            try await reactor.readable(socket.raw)
        }
    }

    /// Sends heartbeats, by which a caller tells a frozen daemon from a quiet call. Then it ends what holds up a shutdown.
    private func supervise() async throws {
        try await untilFirst { [self] in
            while true {
                // Heartbeats are periodic.
                try await Task.sleep(for: Self.heartbeatInterval)
                for entry in open.withLock({ Array($0.values) }) {
                    entry.connection.checkProgress(patience: Self.framePatience)
                    if entry.isCalling { entry.connection.sendHeartbeat() }
                }
            }
        } or: { [stopping] in
            await stopping.wait()
        }
        abort { !$0.isCalling }
        // A caller that does not read its last frames has no event.
        try await Task.sleep(for: Self.closingLimit)
        abort { _ in true }
    }

    private func abort(where isMeant: (Open) -> Bool) {
        for entry in open.withLock({ Array($0.values) }) where isMeant(entry) {
            entry.connection.abort(with: CancellationError())
        }
    }
}
