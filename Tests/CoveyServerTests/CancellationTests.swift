import CoveyClient
import CoveyModel
import CoveyServer
import CoveySystem
import Glibc
import Testing

@Suite(.timeLimit(.minutes(10))) struct CancellationTests {
    @Test("a server that is cancelled while it accepts connections ends without a crash")
    func whileAccepting() async throws {
        let folder = "/tmp/cvy-cancel-\(getpid())"
        try makeFolder(folder)
        defer { try? removeTree(folder) }
        for round in 0..<20 {
            let test = try await TestServer(folder: folder)
            let (ready, isReady) = AsyncStream<Void>.makeStream()
            let running = Task {
                defer { isReady.finish() }
                try await test.server.run { isReady.finish() }
            }
            for await _ in ready {}
            _ = try await test.call { try await $0.system.version() }
            for index in 0..<32 {
                _ = try? connectUnix(test.settings.socket)
                if index == round { running.cancel() }
            }
            _ = await running.result
            #expect(!fileExists(test.settings.socket))
        }
    }
}
