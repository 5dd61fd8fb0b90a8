internal import CoveyModel
internal import CoveyNetwork
internal import NIOCore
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
    private var context: ChannelHandlerContext?
    private var server: ServerLink?
    private var phase = Phase.waiting
    private var held: [UInt8] = []
    /// How many of the held bytes the server has got.
    private var released = 0
    private var hasInputEnded = false
    private var timer: Scheduled<Void>?
    /// The `CONNECT` request that has opened a tunnel.
    private var tunnelRequest: [UInt8]?
    /// If the bytes are only copied, whether a changed route still allows that.
    private var mayContinue: ((Route) -> Bool)?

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
    func channelActive(context: ChannelHandlerContext) { connect { self.resumeInspecting() } }

    func read(context: ChannelHandlerContext) { if phase != .waiting { context.read() } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if phase == .forwarding { return context.fireChannelRead(data) }
        if phase != .refused { held += Self.unwrapInboundIn(data).readableBytesView }
        inspect()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is RulesChanged {
            guard let route = connection.route, mayContinue?(route) != false else { return connection.reset() }
        } else if event as? ChannelEvent == .inputClosed, phase != .forwarding {
            hasInputEnded = true
            return inspect()
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func connect(then next: @escaping () -> Void) {
        guard let loop = context?.eventLoop else { return }
        ServerLink.open(for: connection, on: loop) { [self] outcome in
            switch outcome {
            case .refused(let verdict, let reason):
                phase = .refused
                connection.log("tcp", verdict, reason)
                connection.reset()
            case .opened(let link):
                guard context?.channel.isActive == true else { return connection.reset() }
                server = link
                guestEnd.join(link.end)
                next()
            }
        }
    }

    private func resumeInspecting() {
        phase = .inspecting
        // Where every request is checked, what the server says first is for the relay.
        server?.setReading(connection.route?.treatment(of: .other) == .pass)
        context?.read()
        inspect()
    }

    private func inspect() {
        guard phase == .inspecting, let context, let route = connection.route else { return }
        var greeting = Greeting(held[...])
        if greeting == .incomplete, !hasInputEnded {
            guard timer == nil, let first = held.first, first != 22, route.treatment(of: .other) == .pass else {
                return
            }
            timer = context.eventLoop.assumeIsolated().scheduleTask(in: Self.patience) { self.releaseUndecided() }
            return
        }
        timer.take()?.cancel()
        if case .connect = greeting, tunnelRequest != nil { greeting = .other }
        switch (route.treatment(of: greeting), greeting) {
        case (.deny, _): deny(greeting)
        case (.tunnel, .connect(let tunnel)): open(tunnel)
        case (.pass, _), (.tunnel, _):
            connection.log(kind, .allowed, name: greeting.serverName, route.reasonForPassing(greeting))
            mayContinue = { [greeting] in $0.treatment(of: greeting) == .pass }
            forward()
        case (.read, _) where released > 0: fail("http", nil, "the request line came too slowly")
        case (.read, .tls(let name?, let protocols)): verifyServer(name, route, offersHTTP2: protocols.contains("h2"))
        case (.read, _): relay(nil, isHTTP2: greeting == .http2)
        }
    }

    private var kind: String { held.first == 22 ? "tls" : "tcp" }

    private func deny(_ greeting: Greeting) {
        phase = .refused
        var answer = kind == "tls" ? Self.alert : []
        if case .connect(let tunnel) = greeting {
            connection.log("tcp", .denied, tunnel: tunnel, "no egress rule allows this name")
            answer = Array("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".utf8)
        } else {
            let what = greeting.serverName == nil ? "a connection without a name" : "this name"
            connection.log(kind, .denied, name: greeting.serverName, "no egress rule allows \(what)")
        }
        if !answer.isEmpty { context?.writeAndFlush(NIOAny(ByteBuffer(bytes: answer)), promise: nil) }
        connection.reset()
    }

    private func releaseUndecided() {
        timer = nil
        if phase == .inspecting { release(held.count) }
    }

    /// What the guest sends next waits until the HTTP proxy has answered.
    private func open(_ tunnel: Greeting.Tunnel) {
        phase = .waiting
        let request = Array(held.prefix(tunnel.length))
        watchTunnel(isRepeat: false) { [weak self] outcome in self?.opened(tunnel, by: request, outcome) }
        release(tunnel.length)
        held.removeFirst(tunnel.length)
        released = 0
    }

    private func opened(_ tunnel: Greeting.Tunnel, by request: [UInt8], _ outcome: TunnelWatch.Outcome) {
        guard case .refused(let status, let hasEnded) = outcome else {
            tunnelRequest = request
            connection.enter(tunnel)
            return resumeInspecting()
        }
        connection.log("tcp", .failed, tunnel: tunnel, "the HTTP proxy has answered \(status)")
        if hasEnded { return resumeInspecting() }
        // Where the response ends is not known, so the guest gets all of it and may send no more.
        phase = .refused
        context?.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
    }

    private func watchTunnel(isRepeat: Bool, done: @escaping (TunnelWatch.Outcome) -> Void) {
        do { try server?.add([TunnelWatch(isRepeat: isRepeat, done: done)]) } catch { connection.reset() }
        server?.setReading(true)
    }

    /// The guest's handshake waits until the server has proved that it has the name.
    private func verifyServer(_ name: String, _ route: Route, offersHTTP2: Bool) {
        phase = .waiting
        guard route.machine.authority != nil else {
            return passUnread(name, "the key of secrets is missing on this node; see covey secret rotate-key --help")
        }
        let check = ServerCheck(name: name) { [weak self] outcome in
            switch outcome {
            case .verified(let isHTTP2): self?.relay(name, isHTTP2: isHTTP2)
            case .failed(let problem): self?.passUnread(name, problem)
            }
        }
        do {
            let settings = try connection.tls().client(offersHTTP2: offersHTTP2)
            try server?.channel.pipeline.syncOperations.addHandler(check, position: .first)
            try server?.channel.pipeline.syncOperations.addHandler(
                NIOSSLClientHandler(context: settings, serverHostname: name), position: .first)
            server?.setReading(true)
        } catch { passUnread(name, "the server's name cannot be used in TLS") }
    }

    /// Lets the guest judge a server that cannot be given a secret, unless its requests have to be checked.
    private func passUnread(_ name: String, _ problem: String) {
        guard connection.route?.allowsAll(to: name) == true else { return fail("https", name, problem) }
        connection.log("tls", .allowed, name: name, "no secret is sent: \(problem)")
        mayContinue = { $0.allowsAll(to: name) }
        server?.abandon()
        connect { [self] in
            guard let tunnelRequest else { return forward() }
            watchTunnel(isRepeat: true) { [weak self] in
                if $0 == .opened { self?.forward() } else { self?.fail("tls", name, "the HTTP proxy has refused") }
            }
            server?.channel.writeAndFlush(ByteBuffer(bytes: tunnelRequest), promise: nil)
        }
    }

    private func relay(_ verifiedName: String?, isHTTP2: Bool) {
        guard let context, let server, let route = connection.route else { return connection.reset() }
        do {
            var handlers: [any ChannelHandler] = []
            if let verifiedName {
                guard let issuer = route.machine.authority else { return connection.reset() }
                let settings = try connection.tls().server(verifiedName, issuer: issuer, isHTTP2: isHTTP2)
                handlers = [NIOSSLServerHandler(context: settings), ClientCheck(connection, name: verifiedName)]
            }
            if isHTTP2 {
                guestEnd.separate()
                handlers += try HTTP2Relay(connection, verifiedName: verifiedName, server: server).guestHandlers
            } else {
                let relay = HTTPRelay(connection, verifiedName: verifiedName)
                try server.add(relay.serverHandlers)
                handlers += relay.guestHandlers
            }
            for handler in handlers {
                try context.pipeline.syncOperations.addHandler(handler, position: .before(guestEnd))
            }
            forward()
        } catch { fail(verifiedName == nil ? "http" : "https", verifiedName, "the proxy has failed: \(error)") }
    }

    private func forward() {
        phase = .forwarding
        release(held.count)
        held = []
        server?.setReading(true)
        if hasInputEnded { context?.fireUserInboundEventTriggered(ChannelEvent.inputClosed) } else { context?.read() }
    }

    /// Passes on the first `count` bytes that are held, except those that have been passed on before.
    private func release(_ count: Int) {
        let bytes = ByteBuffer(bytes: held.prefix(count).dropFirst(released))
        released = count
        context?.fireChannelRead(Self.wrapInboundOut(bytes))
        context?.fireChannelReadComplete()
    }

    private func fail(_ kind: String, _ name: String?, _ reason: String) {
        phase = .refused
        connection.log(kind, .failed, name: name, reason)
        connection.reset()
    }
}
