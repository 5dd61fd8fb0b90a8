import CoveyClient
import CoveyModel
import Testing

@Suite(.timeLimit(.minutes(5))) struct RefusedUploadTests {
    @Test("a client that is still sending gets the daemon's refusal, not the error of its own write")
    func refusal() async throws {
        try await TestServer.with { server in
            try await server.call { client in
                let wish = UnpackWish(path: "/", user: nil, isExact: false, isPlainArchive: false)
                let piece = [UInt8](repeating: 1, count: 16 << 10)
                for _ in 0..<100 {
                    let error = await failure {
                        try await client.streams.unpack("absent", wish, input: { piece }, note: { _ in })
                    }
                    try #require(error?.code == .notFound, "\(error as Any)")
                }
            }
        }
    }
}
