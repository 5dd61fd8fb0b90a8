import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyVMM

@Suite("HTTP over a Unix socket", .timeLimit(.minutes(10)))
struct UnixHTTPTests {
    @Test("one that ends early, says nothing or is not there is told apart")
    func failures() async throws {
        signal(SIGPIPE, SIG_IGN)
        let reactor = try Reactor()
        let path = "/tmp/cvy-ch-\(String(UInt64.random(in: .min ... .max), radix: 36)).sock"
        let client = UnixHTTPClient(socket: path, reactor: reactor)
        func code(_ limit: Duration) async -> ErrorCode? {
            do { _ = try await client.send("GET", "/", body: nil, within: limit) } catch let error as CoveyError {
                return error.code
            } catch {}
            return nil
        }
        #expect(await code(.seconds(10)) == .unavailable)
        do {
            let listener = SharedDescriptor(try listenUnix(path))
            #expect(await code(.milliseconds(50)) == .deadline)
            // Ends every connection; the one that gave up may have made none.
            let ending = Task {
                while !Task.isCancelled {
                    try await reactor.readable(listener.raw)
                    _ = try acceptUnix(listener.raw)
                }
            }
            #expect(await code(.seconds(20)) == .unavailable)
            ending.cancel()
            _ = await ending.result
        }
        try removeFile(path)
        reactor.shutdown()
    }
}
