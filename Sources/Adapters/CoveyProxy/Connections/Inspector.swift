internal import CoveyModel
internal import NIOCore
internal import NIOPosix
internal import NIOSSL

/// Connects to a diverted connection's server, and holds the guest's first bytes until it is known how to treat them.
final class Inspector: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = NIOAny

    private enum Phase { case waiting, inspecting, forwarding, refused }

    /// After this time, bytes that could begin an HTTP request are taken for a protocol that awaits a reply.
    private static let patience = TimeAmount.milliseconds(500)
    /// A fatal `access_denied`. Source: RFC 8446, section 6.
    private static let alert: [UInt8] = [21, 3, 3, 0, 2, 2, 49]

    private let connection: Connection
    private let guestEnd = Splice()
    private let serverEnd = Splice()
    private var context: ChannelHandlerContext?
    private var server: (any Channel)?
    private var phase = Phase.waiting
    private var held: [UInt8] = []
    /// How many of the held bytes the server has got.
    private var released = 0
    private var hasInputEnded = false
    private var timer: Scheduled<Void>?
    /// The greeting, if the bytes are only copied.
    private var passed: Greeting?

    private init(_ connection: Connection) { self.connection = connection }

    static func install(on guest: any Channel, for connection: Connection) throws {
        let inspector = Inspector(connection)
        try guest.pipeline.syncOperations.addHandlers(inspector, inspector.guestEnd)
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        timer?.cancel()
        if phase == .inspecting, connection.route?.treatment(of: .other) == .pass { connection.log("tcp", .allowed) }
    }

    /// It connects at once, because in some protocols the server speaks first.
    func channelActive(context: ChannelHandlerContext) {
        let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
        ClientBootstrap(group: context.eventLoop).connectTimeout(.seconds(30))
            .channelInitializer { server in server.eventLoop.makeCompletedFuture { try bound.value.prepare(server) } }
            .connect(to: connection.destination).whenComplete { bound.value.connected($0) }
    }

    func read(context: ChannelHandlerContext) { if phase != .waiting { context.read() } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if phase == .forwarding { return context.fireChannelRead(data) }
        if phase != .refused { held += Self.unwrapInboundIn(data).readableBytesView }
        inspect()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is RulesChanged {
            guard let route = connection.route, passed.map(route.treatment) ?? .pass == .pass else {
                return connection.reset()
            }
        } else if event as? ChannelEvent == .inputClosed, phase != .forwarding {
            hasInputEnded = true
            return inspect()
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func prepare(_ server: any Channel) throws {
        try connection.adopt(server)
        try server.pipeline.syncOperations.addHandler(serverEnd)
    }

    private func connected(_ result: Result<any Channel, any Error>) {
        switch result {
        case .failure(let error): fail("tcp", nil, "cannot connect: \(error)")
        case .success(let server):
            guard let context, context.channel.isActive else { return connection.reset() }
            self.server = server
            guestEnd.join(serverEnd)
            phase = .inspecting
            context.read()
            inspect()
        }
    }

    private func inspect() {
        guard phase == .inspecting, let context, let route = connection.route else { return }
        let greeting = Greeting(held[...])
        if greeting == .incomplete, !hasInputEnded {
            guard timer == nil, let first = held.first, first != 22, route.treatment(of: .other) == .pass else {
                return
            }
            timer = context.eventLoop.assumeIsolated().scheduleTask(in: Self.patience) { self.releaseUndecided() }
            return
        }
        timer?.cancel()
        let name: String? = if case .tls(let name) = greeting { name } else { nil }
        let kind = held.first == 22 ? "tls" : "tcp"
        switch route.treatment(of: greeting) {
        case .deny:
            phase = .refused
            connection.log(
                kind, .denied, name: name,
                "no egress rule allows \(name == nil ? "a connection without a name" : "this name")")
            if kind == "tls" { context.writeAndFlush(NIOAny(ByteBuffer(bytes: Self.alert)), promise: nil) }
            connection.reset()
        case .pass:
            connection.log(kind, .allowed, name: name)
            passed = greeting
            forward()
        case .read where released > 0: fail("http", nil, "the request line came too slowly")
        case .read: if let name { verifyServer(name) } else { relay(nil) }
        }
    }

    private func releaseUndecided() {
        timer = nil
        if phase == .inspecting { release() }
    }

    /// The guest's handshake waits until the server has proved that it has the name.
    private func verifyServer(_ name: String) {
        phase = .waiting
        do {
            let tls = try NIOSSLClientHandler(context: connection.tls().client, serverHostname: name)
            let check = ServerCheck(name: name) { [weak self] problem in
                if let problem { self?.fail("https", name, problem) } else { self?.relay(name) }
            }
            try server?.pipeline.syncOperations.addHandler(check, position: .first)
            try server?.pipeline.syncOperations.addHandler(tls, position: .first)
        } catch { fail("https", name, "\(error)") }
    }

    private func relay(_ verifiedName: String?) {
        do {
            let relay = HTTPRelay(connection, verifiedName: verifiedName)
            var handlers = relay.guestHandlers
            if let verifiedName {
                handlers.insert(NIOSSLServerHandler(context: try connection.tls().server(verifiedName)), at: 0)
            }
            for handler in handlers {
                try context?.pipeline.syncOperations.addHandler(handler, position: .before(guestEnd))
            }
            for handler in relay.serverHandlers {
                try server?.pipeline.syncOperations.addHandler(handler, position: .before(serverEnd))
            }
            forward()
        } catch { fail(verifiedName == nil ? "http" : "https", verifiedName, "\(error)") }
    }

    private func forward() {
        phase = .forwarding
        release()
        held = []
        if hasInputEnded { context?.fireUserInboundEventTriggered(ChannelEvent.inputClosed) } else { context?.read() }
    }

    private func release() {
        let bytes = ByteBuffer(bytes: held.dropFirst(released))
        released = held.count
        context?.fireChannelRead(Self.wrapInboundOut(bytes))
        context?.fireChannelReadComplete()
    }

    private func fail(_ kind: String, _ name: String?, _ reason: String) {
        phase = .refused
        connection.log(kind, .failed, name: name, reason)
        connection.reset()
    }
}
