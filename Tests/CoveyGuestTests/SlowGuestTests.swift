import CoveyGuestChannel
import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import CoveyTesting
import Testing

/// A guest that the test plays, and a session with it on virtual time.
private final class ScriptedGuest {
    let clock = ManualClock()
    let stream: ByteStream
    private let host: ByteStream
    private let reactor: Reactor
    private var side = GuestSideSession()

    init() throws {
        reactor = try Reactor()
        var pair = try socketPair()
        host = try ByteStream(pair.takeFirst(), reactor: reactor)
        stream = try ByteStream(pair.takeSecond(), reactor: reactor)
    }

    deinit { reactor.shutdown() }

    func open() async throws -> any GuestSession {
        let opening = Task { [host, clock] in
            try await UnixGuestConnector.open(host, requestDeadline: .seconds(10), clock: clock)
        }
        _ = try await next()
        try await stream.write(side.hello(GuestHello(abilities: [], agentVersion: "", bootID: "b")))
        return try await opening.value
    }

    func next() async throws -> GuestSideSession.Input {
        while true {
            if let input = side.next() { return input }
            side.receive(try await stream.read())
        }
    }

    /// Lets one request deadline pass.
    func tick() async {
        await clock.waitForSleeper(until: clock.now.offset + .seconds(10))
        clock.advance(by: .seconds(10))
    }

    func tell(_ event: GuestEvent) async throws { try await stream.write(side.event(event)) }

    func reply(_ reply: GuestReply) async throws { try await stream.write(side.reply(reply)) }
}

@Suite(.timeLimit(.minutes(10))) struct SlowGuestTests {
    private func expectUnknown(_ start: Task<any GuestExecStream, any Error>) async {
        let error = await #expect(throws: CoveyError.self) { _ = try await start.value }
        #expect(error?.code == .outcomeUnknown && error?.retryable == false)
        #expect(error?.message.contains("may have started") == true)
    }

    @Test("an exec queues for minutes while the guest makes progress")
    func queues() async throws {
        let guest = try ScriptedGuest()
        let session = try await guest.open()
        let start = Task { try await session.run(shell("true")) }
        guard case .request(let number, _) = try await guest.next() else { throw CancellationError() }
        var events = session.events.makeAsyncIterator()
        for _ in 0..<10 {
            for _ in 0..<3 { await guest.tick() }
            try await guest.tell(.started)
            _ = await events.next()
        }
        try await guest.reply(GuestReply(number: number, attached: .init()))
        #expect(try await start.value.id == "x")
        await session.close()
    }

    @Test("an exec that a silent guest has been sent is reported as possibly started")
    func silent() async throws {
        let guest = try ScriptedGuest()
        let session = try await guest.open()
        let start = Task { try await session.run(shell("true")) }
        _ = try await guest.next()
        for _ in 0..<6 { await guest.tick() }
        await expectUnknown(start)
        await session.close()
    }

    @Test("a guest that talks but never responds is waited for 15 minutes, and no longer")
    func chatty() async throws {
        let guest = try ScriptedGuest()
        let session = try await guest.open()
        let start = Task { try await session.run(shell("true")) }
        var events = session.events.makeAsyncIterator()
        for _ in 0..<90 {
            try await guest.tell(.started)
            _ = await events.next()
            await guest.tick()
        }
        await expectUnknown(start)
        await session.close()
    }

    @Test("when the session ends, an exec that was sent may have started, and a later one has not")
    func ended() async throws {
        let guest = try ScriptedGuest()
        let session = try await guest.open()
        let start = Task { try await session.run(shell("true")) }
        _ = try await guest.next()
        guest.stream.shutdown()
        await expectUnknown(start)
        let later = await #expect(throws: CoveyError.self) { _ = try await session.run(shell("true", id: "y")) }
        #expect(later?.code == .unavailable)
    }
}
