internal import CoveyModel
internal import Hummingbird
internal import HummingbirdCore
internal import HummingbirdTLS
internal import Logging
internal import NIOCore
internal import NIOSSL

/// Serves routes over HTTP/1.1: in plain text on loopback, and with the API's certificate anywhere else.
struct HTTPListener {
    private static let connections = 512

    let address: NodeAddress
    let certificate: APICertificate

    /// Runs until it is cancelled.
    func serve(_ router: Router<HTTPCall>) async throws {
        var server = HTTPServerBuilder.http1(
            configuration: .init(
                idleTimeout: .seconds(30),
                httpDecoderConfiguration: .init(
                    maxHeaderFieldSize: 16 << 10, maxHeaderListSize: 32 << 10, maxHeaderFieldCount: 100)))
        if !address.isLoopback {
            // The one configuration that needs no certificate yet.
            var tls = TLSConfiguration.makeClientConfiguration()
            (tls.minimumTLSVersion, tls.certificateVerification, tls.trustRoots) = (.tlsv13, .none, .certificates([]))
            tls.sslContextCallback = { [certificate] _, promise in
                promise.completeWithTask { try await certificate.current() }
            }
            server = try .tls(server, tlsConfiguration: tls)
        }
        // Hummingbird logs its own cancellation as an error. What keeps it from serving is thrown.
        let silent = Logger(label: "http") { _ in SwiftLogNoOpLogHandler() }
        let application = Application(
            router: router, server: server,
            configuration: .init(
                address: .hostname("\(address.ip)", port: Int(address.port)),
                availableConnectionsDelegate: .maximum(Self.connections, logger: silent)),
            logger: silent)
        do { try await application.run() } catch {
            try Task.checkCancellation()
            throw CoveyError(
                .unavailable, "cannot listen at \(address): \(error)",
                remedy: "check that this host has the address in http.listen, and that the port is free")
        }
    }
}
