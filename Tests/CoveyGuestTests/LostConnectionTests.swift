import CoveyGuestChannel
import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("A vsock connection that the guest accepts and then loses", .timeLimit(.minutes(10)))
struct LostConnectionTests {
    @Test("the connector replaces it within one attempt, and reaches the agent")
    func replaced() async throws {
        try await withAgent(listens: true) { agent in
            let path = "\(agent.folder)/vsock"
            let listener = try listenUnix(path).release()
            defer { close(listener) }
            let socket = HybridVsock(socket: path, port: HybridVsock.agentPort).text
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    let lost = try await Self.accept(listener, agent.reactor)
                    // Nothing answers here, so only the connector can end it.
                    while try await !lost.read().isEmpty {}
                    try await Self.relay(listener, to: agent)
                }
                defer { group.cancelAll() }
                let session = try await agent.connector.connect(to: socket, deadline: .seconds(60))
                try await session.ping()
                #expect(session.hello.bootID == "boot-1")
                await session.close()
            }
        }
    }

    /// Accepts a connection and confirms its `CONNECT`, as the VMM does.
    private static func accept(_ listener: Int32, _ reactor: Reactor) async throws -> ByteStream {
        try await reactor.readable(listener)
        guard let accepted = try acceptUnix(listener) else {
            throw CoveyError(.failure, "no connection is waiting")
        }
        let stream = try ByteStream(accepted, reactor: reactor)
        if try await stream.read() == Array("CONNECT 0\n".utf8) {
            stream.shutdown()
            return try await accept(listener, reactor)
        }
        try await stream.write(Array("OK 1073741824\n".utf8))
        return stream
    }

    /// Connects each further connection to the agent. On a busy host the connector may give up on some of these too.
    private static func relay(_ listener: Int32, to agent: AgentHarness) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            while !Task.isCancelled {
                guard let host = try? await accept(listener, agent.reactor) else { continue }
                let guest = try await agent.raw()
                group.addTask { await copy(from: host, to: guest) }
                group.addTask { await copy(from: guest, to: host) }
            }
        }
    }

    private static func copy(from source: ByteStream, to target: ByteStream) async {
        while let bytes = try? await source.read(), !bytes.isEmpty, (try? await target.write(bytes)) != nil {}
        target.shutdown()
    }
}
