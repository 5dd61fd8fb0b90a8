import CoveyGuestChannel
import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("A guest's port behind a Unix socket", .timeLimit(.minutes(10)))
struct HybridVsockTests {
    @Test("its text is read back, and a path alone is none")
    func text() {
        let vsock = HybridVsock(socket: "/run/x:y/guest", port: 1024)
        #expect(vsock.text == "vsock:1024:/run/x:y/guest")
        #expect(HybridVsock(vsock.text) == vsock)
        for text in ["/run/guest", "vsock:/run", "vsock:x:/run"] { #expect(HybridVsock(text) == nil) }
    }

    /// Answers the first connection's `CONNECT`.
    private static func connect(_ answer: String) async throws -> (asked: String, said: [UInt8]) {
        signal(SIGPIPE, SIG_IGN)
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        let path = "/tmp/cvy-ch-\(String(UInt64.random(in: .min ... .max), radix: 36)).sock"
        let listener = try listenUnix(path)
        async let stream = HybridVsock(socket: path, port: 1024).connect(reactor)
        try await reactor.readable(listener.raw)
        guard let accepted = try acceptUnix(listener.raw) else { throw CoveyError(.failure, "nobody came") }
        let far = try ByteStream(accepted, reactor: reactor)
        let asked = String(decoding: try await far.read(), as: UTF8.self)
        try await far.write(Array(answer.utf8))
        try removeFile(path)
        let near = try await stream
        return (asked, try await near.read())
    }

    @Test("the port is asked for, and what follows the answer is the guest's")
    func connected() async throws {
        let (asked, said) = try await Self.connect("OK 1073741824\nhello")
        #expect(asked == "CONNECT 1024\n")
        #expect(said == Array("hello".utf8))
    }

    @Test("a refusal is unavailable", arguments: ["NO\n", String(repeating: "O", count: 100)])
    func refused(answer: String) async throws {
        let error = await #expect(throws: CoveyError.self) { _ = try await Self.connect(answer) }
        #expect(error?.code == .unavailable)
    }

    @Test(
        "the guest channel's connector asks for the port until the guest listens, also where an answer is lost",
        arguments: ["NO\n", ""])
    func connector(first: String) async throws {
        signal(SIGPIPE, SIG_IGN)
        let reactor = try Reactor()
        let path = "/tmp/cvy-ch-\(String(UInt64.random(in: .min ... .max), radix: 36)).sock"
        let listener = try listenUnix(path)
        let text = HybridVsock(socket: path, port: 1024).text
        async let session = UnixGuestConnector(reactor: reactor).connect(to: text, deadline: .seconds(20))
        var silent: [ByteStream] = []
        // Port 0 only shows that the guest's transport works.
        for (port, answer) in [(0, "NO\n"), (1024, first), (1024, "OK 1073741824\n")] {
            let raw = listener.raw
            try await withDeadline(.seconds(15), "a connection") { try await reactor.readable(raw) }
            guard let accepted = try acceptUnix(listener.raw) else { throw CoveyError(.failure, "nobody came") }
            let far = try ByteStream(accepted, reactor: reactor)
            #expect(try await far.read() == Array("CONNECT \(port)\n".utf8))
            try await far.write(Array(answer.utf8))
            if answer.isEmpty { silent.append(far) } else { far.shutdown() }
        }
        do {
            _ = try await session
            Issue.record("a session without a guest")
        } catch let error as CoveyError { #expect(error.code == .unavailable) }
        for stream in silent { stream.shutdown() }
        try removeFile(path)
        reactor.shutdown()
    }
}
