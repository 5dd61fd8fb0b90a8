package import CoveyModel
internal import GRPCCore
internal import Glibc
internal import HummingbirdCore
internal import HummingbirdTLS
internal import Logging
internal import NIOCore
internal import NIOHTTPTypes
internal import NIOPosix
package import NIOSSL

/// Serves HTTP/1.1: in plain text on loopback, and with the API's certificate anywhere else.
package struct HTTPListener: Sendable {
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
        let connection = Connection(listener: self, isTLS: !address.isLoopback)
        do {
            guard connection.isTLS else { return try await run(connection, address, onListening) }
            // The one configuration that needs no certificate yet.
            var tls = TLSConfiguration.makeClientConfiguration()
            (tls.minimumTLSVersion, tls.certificateVerification, tls.trustRoots) = (.tlsv13, .none, .certificates([]))
            tls.sslContextCallback = { _, promise in promise.completeWithTask { try await certificate() } }
            try await run(TLSChannel(connection, tlsConfiguration: tls), address, onListening)
        } catch {
            try Task.checkCancellation()
            throw CoveyError(
                .unavailable, "cannot listen at \(address): \(error)",
                remedy: "check that this host has the address in http.listen, and that the port is free")
        }
    }

    private func run(
        _ connection: some ServerChildChannel, _ address: NodeAddress,
        _ onListening: @escaping @Sendable (UInt16) -> Void
    ) async throws {
        // Hummingbird logs its own cancellation as an error. What keeps it from serving is thrown.
        let silent = Logger(label: "http") { _ in SwiftLogNoOpLogHandler() }
        let server = Server(
            childChannelSetup: connection,
            configuration: .init(
                address: .hostname("\(address.ip)", port: Int(address.port)),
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

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
        let limits = listener.limits
        let configuration = HTTP1Channel.Configuration(
            additionalChannelHandlers: [ConnectionGuard(limits)],
            httpDecoderConfiguration: .init(
                maxHeaderFieldSize: HTTPLimits.field, maxHeaderListSize: HTTPLimits.head,
                maxHeaderFieldCount: HTTPLimits.headers))
        // Source: tcp(7). The kernel ends a connection whose peer takes no data for this long.
        let timeout = ChannelOptions.tcpOption(.init(rawValue: TCP_USER_TIMEOUT))
        return channel.setOption(timeout, value: .init(limits.unread.nanoseconds / 1_000_000)).flatMap {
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
