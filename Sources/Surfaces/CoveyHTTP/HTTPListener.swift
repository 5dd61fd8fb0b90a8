package import CoveyModel
internal import CoveySystem
internal import GRPCCore
internal import Glibc
internal import HummingbirdCore
internal import HummingbirdTLS
internal import Logging
internal import NIOCore
internal import NIOHTTPTypes
internal import NIOPosix
package import NIOSSL

/// Serves HTTP/1.1: with the API's certificate, and on loopback also in plain text.
package struct HTTPListener: Sendable {
    /// The certificate covers the names below it. Clients refuse a wildcard directly below `localhost`.
    package static let loopbackDomain = "covey.localhost"

    package let certificate: @Sendable () async throws -> NIOSSLContextConfigurationOverride
    package let limits: HTTPLimits
    package let respond: @Sendable (HTTPExchange) async throws -> Void

    package init(
        certificate: @escaping @Sendable () async throws -> NIOSSLContextConfigurationOverride, limits: HTTPLimits,
        respond: @escaping @Sendable (HTTPExchange) async throws -> Void
    ) {
        (self.certificate, self.limits, self.respond) = (certificate, limits, respond)
    }

    /// Runs until it is cancelled.
    package func serve(at address: NodeAddress, onListening: @escaping @Sendable (UInt16) -> Void) async throws {
        var connection = Connection(listener: self, isTLS: !address.isLoopback)
        let bind = BindAddress.hostname("\(address.ip)", port: Int(address.port))
        do {
            // The one configuration that needs no certificate yet.
            var tls = TLSConfiguration.makeClientConfiguration()
            (tls.minimumTLSVersion, tls.certificateVerification, tls.trustRoots) = (.tlsv13, .none, .certificates([]))
            tls.sslContextCallback = { _, promise in promise.completeWithTask { try await certificate() } }
            if address.isLoopback {
                connection.optionalTLS = try NIOSSLContext(configuration: tls)
                return try await run(connection, bind, onListening)
            }
            try await run(TLSChannel(connection, tlsConfiguration: tls), bind, onListening)
        } catch {
            try Task.checkCancellation()
            throw CoveyError(
                .unavailable, "cannot listen at \(address): \(error)",
                remedy: "check that this host has the address in http.listen, and that the port is free")
        }
    }

    /// Serves on a Unix socket with mode 0660 until it is cancelled, and then removes it.
    ///
    /// - Parameter group: The group that may connect; nil is this process's.
    package static func serve(
        socket path: String, group: UInt32?, onListening: @Sendable () -> Void = {},
        respond: @escaping @Sendable (HTTPExchange) async throws -> Void
    ) async throws {
        // docker-java reuses a pooled connection without checking it.
        var limits = HTTPLimits()
        limits.open = Guarded(0)
        let listener = HTTPListener(certificate: { .noChanges }, limits: limits, respond: respond)
        // It is bound where nobody can reach it before it has its permissions.
        let (hidden, bound) = ("\(path).d", "\(path).d/s")
        try removeTree(hidden)
        try makeFolder(hidden, mode: 0o700)
        defer { _ = (unlink(path), unlink(bound), rmdir(hidden)) }
        let (listening, signal) = AsyncStream<Void>.makeStream()
        try await withThrowingDiscardingTaskGroup { tasks in
            tasks.addTask {
                defer { signal.finish() }
                try await listener.run(Connection(listener: listener, isTLS: false), .unixDomainSocket(path: bound)) {
                    _ in signal.yield()
                }
            }
            for await _ in listening {
                if let group { try check("chown", path) { chown(bound, getuid(), group) } }
                try check("chmod", path) { chmod(bound, 0o660) }
                try check("rename", path) { rename(bound, path) }
                try removeTree(hidden)
                onListening()
            }
        }
    }

    private func run(
        _ connection: some ServerChildChannel, _ address: BindAddress,
        _ onListening: @escaping @Sendable (UInt16) -> Void
    ) async throws {
        // Hummingbird logs its own cancellation as an error. What keeps it from serving is thrown.
        let silent = Logger(label: "http") { _ in SwiftLogNoOpLogHandler() }
        let server = Server(
            childChannelSetup: connection,
            configuration: .init(
                address: address,
                availableConnectionsDelegate: .maximum(HTTPLimits.connections, logger: silent)),
            onServerRunning: { onListening(UInt16($0.localAddress?.port ?? 0)) },
            eventLoopGroup: MultiThreadedEventLoopGroup.singleton, logger: silent)
        try await server.run()
    }
}

/// Hummingbird's HTTP/1.1 connection, whose responses are written by ``HTTPExchange``.
private struct Connection: ServerChildChannel {
    let listener: HTTPListener
    let isTLS: Bool
    var optionalTLS: NIOSSLContext?

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
        let limits = listener.limits
        let configuration = HTTP1Channel.Configuration(
            additionalChannelHandlers: [ConnectionGuard(limits)],
            httpDecoderConfiguration: .init(
                maxHeaderFieldSize: HTTPLimits.field, maxHeaderListSize: HTTPLimits.head,
                maxHeaderFieldCount: HTTPLimits.headers))
        // Source: tcp(7). The kernel ends a connection whose peer takes no data for this long.
        let timeout = ChannelOptions.tcpOption(.init(rawValue: TCP_USER_TIMEOUT))
        let isTCP = channel.localAddress?.port != nil
        let prepared =
            isTCP
            ? channel.setOption(timeout, value: .init(limits.unread.nanoseconds / 1_000_000))
            : channel.eventLoop.makeSucceededVoidFuture()
        return prepared.flatMapThrowing {
            if let optionalTLS { try channel.pipeline.syncOperations.addHandler(TLSDetector(optionalTLS)) }
        }.flatMap {
            HTTP1Channel(responder: { _, _, _ in }, configuration: configuration).setup(
                channel: channel, logger: logger)
        }
    }

    func handle(value: HTTP1Channel.Value, logger: Logger) async {
        await withServerContextRPCCancellationHandle { cancellation in
            value.channel.closeFuture.whenComplete { _ in cancellation.cancel() }
            let http = HTTP1Channel { request, _, channel in
                let exchange = HTTPExchange(request, channel, listener.limits, isTLS: isTLS, cancellation: cancellation)
                do { try await listener.respond(exchange) } catch { await exchange.fail(Problem(error)) }
                guard !exchange.isReusable else { return }
                // The guard or the WebSocket closes it, within a time limit.
                try await cancellation.cancelled
                throw ChannelError.ioOnClosedChannel
            }
            await withTaskCancellationHandler {
                await http.handle(value: value, logger: logger)
            } onCancel: {
                value.channel.close(promise: nil)
            }
        }
    }
}
