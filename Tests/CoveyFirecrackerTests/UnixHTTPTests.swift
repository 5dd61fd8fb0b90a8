import CoveyModel
import CoveySystem
import CoveyTesting
import CoveyVMM
import Glibc
import Testing

@Suite("HTTP over Unix sockets", .timeLimit(.minutes(10)))
struct UnixHTTPTests {
    @Test("a message is the same however its bytes come")
    func pieces() throws {
        let text =
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 400 \r\nContent-Length: 4\r\nServer: x\r\n\r\nbodyHTTP/1.1 204 \r\n\r\n"
        for size in [1, 2, 3, 7, 1000] {
            var reader = HTTPReader()
            var messages: [HTTPMessage] = []
            var rest = Array(text.utf8)[...]
            while !rest.isEmpty {
                messages += try reader.receive(Array(rest.prefix(size)))
                rest = rest.dropFirst(size)
            }
            #expect(messages.map(\.first) == ["HTTP/1.1 400 ", "HTTP/1.1 204 "])
            #expect(messages.map { String(decoding: $0.body, as: UTF8.self) } == ["body", ""])
            #expect(!reader.isWithin)
        }
    }

    @Test(
        "what is no HTTP, or too long, is refused",
        arguments: [
            "SSH-2.0-OpenSSH\r\n\r\n", "HTTP/1.1 200 \r\nContent-Length: -1\r\n\r\n",
            "HTTP/1.1 200 \r\nContent-Length: 4\r\nContent-Length: 5\r\n\r\n",
            "HTTP/1.1 200 \r\nContent-Length: 99999999\r\n\r\n", "HTTP/1.1 200 \r\nTransfer-Encoding: chunked\r\n\r\n",
            "HTTP/1.1 200 \r\nnonsense\r\n\r\n", String(repeating: "x", count: 20000),
        ])
    func garbage(text: String) {
        var reader = HTTPReader()
        let error = #expect(throws: CoveyError.self) { try reader.receive(Array(text.utf8)) }
        #expect(error?.code == .corrupt)
    }

    /// Runs `body` with a socket whose listener answers each connection's first bytes so; nil ends it at once.
    private func with(
        _ answer: String?, _ body: (UnixHTTPClient) async throws -> Void
    ) async throws {
        signal(SIGPIPE, SIG_IGN)
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        let path = "/tmp/cvy-fc-http-\(UInt32.random(in: .min ... .max))"
        defer { unlink(path) }
        let listener = SharedDescriptor(try listenUnix(path))
        let task = Task {
            while let socket = try await Self.accepted(listener, reactor) {
                _ = try await socket.read()
                if let answer { try await socket.write(Array(answer.utf8)) }
                if answer != "" { socket.shutdown() } else { _ = try await socket.read() }
            }
        }
        defer { task.cancel() }
        try await body(UnixHTTPClient(socket: path, reactor: reactor))
    }

    private static func accepted(_ listener: SharedDescriptor, _ reactor: Reactor) async throws -> ByteStream? {
        while true {
            if let socket = try acceptUnix(listener.raw) { return try ByteStream(socket, reactor: reactor) }
            try await reactor.readable(listener.raw)
        }
    }

    @Test("status and body of an answer come back, whatever the status")
    func answers() async throws {
        try await with("HTTP/1.1 400 Bad Request\r\nContent-Length: 2\r\n\r\n{}") { client in
            let (status, body) = try await client.send("PUT", "/x", body: [1], within: .seconds(10))
            #expect(status == 400)
            #expect(body == Array("{}".utf8))
        }
    }

    @Test("nobody there, an end before the answer, garbage and silence are told apart")
    func failures() async throws {
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        await expectError(.unavailable) {
            let client = UnixHTTPClient(socket: "/tmp/cvy-fc-nobody", reactor: reactor)
            _ = try await client.send("GET", "/", body: nil, within: .seconds(10))
        }
        for (answer, code) in [
            (nil, ErrorCode.unavailable), ("no HTTP at all\r\n\r\n", .corrupt), ("HTTP/1.1 99\r\n\r\n", .corrupt),
            ("", .deadline),
        ] {
            try await with(answer) { client in
                await expectError(code) {
                    _ = try await client.send("GET", "/", body: nil, within: .milliseconds(answer == "" ? 100 : 10000))
                }
            }
        }
    }
}
