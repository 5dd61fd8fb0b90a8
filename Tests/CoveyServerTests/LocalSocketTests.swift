import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyServer
import CoveySystem
import GRPCCore
import GRPCNIOTransportHTTP2Posix
import Glibc
import Testing

@testable import CoveyRPC

@Suite(.timeLimit(.minutes(10))) struct LocalSocketTests {
    private func withPair(_ body: (CallConnection, CallConnection) async throws -> Void) async throws {
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        var ends = try socketPair()
        let first = try ByteStream(ends.takeFirst(), reactor: reactor)
        let second = try ByteStream(ends.takeSecond(), reactor: reactor)
        try await body(
            CallConnection(first, reactor: reactor, largestFrame: 4 << 20),
            CallConnection(second, reactor: reactor, largestFrame: 4 << 20))
    }

    @Test("frames arrive whole and in order, also behind a write that was cancelled in its middle")
    func frames() async throws {
        try await withPair { one, other in
            let large = CallFrame.message((0..<2 << 20).map { UInt8(truncatingIfNeeded: $0) })
            let cancelled = Task { try await one.write(large) }
            cancelled.cancel()
            await #expect(throws: CancellationError.self) { try await cancelled.value }
            let trailers: GRPCCore.Metadata = ["a": "é", "a": "", "details-bin": .binary([0, 255])]
            let status = CallFrame.status(Status(code: .notFound, message: "no\nvm"), trailers)
            let writing = Task { try await one.write(status) }
            #expect(try await other.read() == large)
            #expect(try await other.read() == status)
            try await writing.value
        }
    }

    @Test("a request that ends without its last frame is an error, and its hangup is seen behind unread data")
    func abandoned() async throws {
        try await withPair { client, server in
            try await client.write(.message([1]))
            client.abort(with: CancellationError())
            try await server.waitForHangup()
            let method = Covey_V1_Streams.Method.Unpack.descriptor
            var parts = server.serverStream(method, identity: [:]).inbound.makeAsyncIterator()
            #expect(try await parts.next() == .message([1]))
            await #expect(throws: RPCError.self) { try await parts.next() }
        }
    }

    @Test("a frame that is too large is refused by its header, and a peer that stays silent is given up")
    func limits() async throws {
        try await withPair { one, other in
            let writing = Task { try await one.write(.message([UInt8](repeating: 0, count: 5 << 20))) }
            defer { writing.cancel() }
            #expect(await #expect(throws: RPCError.self) { try await other.read() }?.code == .resourceExhausted)
            let watching = Task { try await one.watchPeer(interval: .milliseconds(1)) }
            defer { watching.cancel() }
            #expect(
                await #expect(throws: RPCError.self) { try await one.read() }?.message == "the peer does not respond")
        }
    }

    @Test("unfinished frames share a budget, which a closed connection gives back and small frames do not need")
    func budget() async throws {
        let budget = FrameBudget(bytes: 1 << 20)
        try await withPair { client, server in
            server.limit(by: budget)
            let fitting = CallFrame.message([UInt8](repeating: 1, count: 1 << 19))
            let writing = Task {
                for _ in 0..<4 { try await client.write(fitting) }
                try await client.write(.message([UInt8](repeating: 0, count: 3 << 20)))
            }
            for _ in 0..<4 {
                let frame = try await server.read()
                #expect(frame == fitting)
            }
            let refusal = await #expect(throws: RPCError.self) { try await server.read() }
            #expect(refusal?.code == .resourceExhausted)
            writing.cancel()
            _ = await writing.result
        }
        #expect(budget.change(from: 0, to: 1 << 20))
        try await withPair { client, server in
            server.limit(by: budget)
            try await client.write(.message([1]))
            #expect(try await server.read() == .message([1]))
        }
    }

    @Test("a frame that is never finished ends its connection, and an idle connection stays")
    func unfinished() async throws {
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        var ends = try socketPair()
        let client = try ByteStream(ends.takeFirst(), reactor: reactor)
        let socket = try ByteStream(ends.takeSecond(), reactor: reactor)
        let server = CallConnection(socket, reactor: reactor, largestFrame: 1 << 20)
        let checking = Task {
            while !Task.isCancelled {
                server.checkProgress(patience: 2)
                await Task.yield()
            }
        }
        defer { checking.cancel() }
        for _ in 0..<5 { server.checkProgress(patience: 2) }
        try writeAll(client.raw, [3, 0, 0, 0, 1, 7, 3, 0, 0, 0, 9, 1])
        #expect(try await server.read() == .message([7]))
        #expect(await #expect(throws: RPCError.self) { try await server.read() }?.code == .deadlineExceeded)
        client.shutdown()
    }

    @Test("the socket serves a stock HTTP/2 client beside ours, whatever others send to it")
    func bothProtocols() async throws {
        try await TestServer.with { test in
            let idle = try connectUnix(test.settings.socket)
            let greeting = CallFrame.greeting
            for garbage in [
                [], [0], Array("COVEY/2\n".utf8), greeting + [9, 0, 0, 0, 0], greeting + [1, 255, 255, 255, 255],
            ] {
                let socket = try connectUnix(test.settings.socket)
                try writeAll(socket.raw, garbage)
            }
            let transport = try HTTP2ClientTransport.Posix(
                target: .unixDomainSocket(path: test.settings.socket, authority: "localhost"),
                transportSecurity: .plaintext)
            let status = try await withGRPCClient(transport: transport) {
                try await Grpc_Health_V1_Health.Client(wrapping: $0).check(.init()).status
            }
            #expect(status == .serving)
            #expect(try await test.call { try await $0.system.version() }.version == "1.2.3")
            try idle.close()
        }
    }

    @Test("the caller is who the kernel says, whatever its metadata claims")
    func identity() async throws {
        try await withPair { client, server in
            try await client.write(.metadata([CallChain.peerKey: "0", "COVEY-PEER-UID": "0"]))
            let stream = server.serverStream(
                Covey_V1_Streams.Method.Unpack.descriptor, identity: [CallChain.peerKey: "7"])
            var parts = stream.inbound.makeAsyncIterator()
            #expect(try await parts.next() == .metadata([CallChain.peerKey: "7"]))
        }
    }
}
