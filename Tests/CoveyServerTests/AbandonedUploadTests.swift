import CoveyAPI
import CoveyClient
import CoveyModel
import CoveySystem
import GRPCCore
import GRPCNIOTransportHTTP2Posix
import GRPCProtobuf
import Glibc
import Testing

@Suite(.timeLimit(.minutes(10))) struct AbandonedUploadTests {
    private enum Seen { case data, complete, reset }

    @Test("only an upload that its client completed looks complete to the server", arguments: [false, true])
    func end(isCancelled: Bool) async throws {
        let socket = "/tmp/cvy-upload-\(getpid())-\(isCancelled)"
        defer { unlink(socket) }
        let (seen, report) = AsyncStream<Seen>.makeStream()
        var router = RPCRouter<HTTP2ServerTransport.Posix>()
        router.registerHandler(
            forMethod: Covey_V1_Streams.Method.Unpack.descriptor,
            deserializer: ProtobufDeserializer<Covey_V1_UnpackRequest>(),
            serializer: ProtobufSerializer<Covey_V1_UnpackResponse>()
        ) { request, _ in
            do {
                for try await _ in request.messages { report.yield(.data) }
                report.yield(.complete)
            } catch { report.yield(.reset) }
            return StreamingServerResponse { _ in [:] }
        }
        let transport = HTTP2ServerTransport.Posix(
            address: .unixDomainSocket(path: socket), transportSecurity: .plaintext)
        let server = GRPCServer(transport: transport, router: router)
        let serving = Task { try await server.serve() }
        defer { server.beginGracefulShutdown() }
        _ = try await transport.listeningAddress

        try await CoveyClient.connect(to: DaemonEndpoint(socket: socket)) { client in
            var events = seen.makeAsyncIterator()
            let wish = UnpackWish(path: "/", user: nil, isExact: false, isPlainArchive: false)
            for _ in 0..<20 {
                let upload = Task {
                    try await client.streams.unpack("vm", wish) {
                        if isCancelled { try await Task.sleep(for: .seconds(600)) }
                        return nil
                    } note: { _ in
                    }
                }
                #expect(await events.next() == .data)
                if isCancelled { upload.cancel() }
                #expect(await events.next() == (isCancelled ? .reset : .complete))
                _ = await upload.result
            }
        }
        server.beginGracefulShutdown()
        try await serving.value
    }
}
