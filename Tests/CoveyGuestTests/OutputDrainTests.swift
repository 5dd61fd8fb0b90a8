import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyGuest

@Suite(.timeLimit(.minutes(10))) struct OutputDrainTests {
    /// The first verdict other than waiting, and when it came; nil if there is none within an hour.
    private func outcome(_ seen: (Int) -> OutputDrain.Observation) -> (OutputDrain.Verdict, Duration)? {
        var drain = OutputDrain(grace: OutputDrain.grace)
        for check in 1...14400 {
            let verdict = drain.check(seen(check))
            if verdict != .wait { return (verdict, OutputDrain.interval * check) }
        }
        return nil
    }

    @Test("a background process delays the exit by the grace period, however much it prints")
    func background() throws {
        #expect(try #require(outcome { _ in .init() }) == (.finish, .seconds(2)))
        #expect(try #require(outcome { .init(isBlocked: true, written: UInt64($0) << 21) }) == (.finish, .seconds(2)))
    }

    @Test("time that output waits for a slow host does not count")
    func slowHost() {
        #expect(outcome { _ in .init(isBlocked: true, written: 1000) } == nil)
        #expect(outcome { _ in .init(isBlocked: true, written: 1 << 30, unread: 5) } == nil)
    }

    @Test("a filter is waited for while it reads, and is abandoned when it stalls")
    func filter() throws {
        #expect(outcome { .init(unread: 1000 - $0 / 100) } == nil)
        #expect(try #require(outcome { _ in .init(unread: 5) }).0 == .abandon(unread: 5))
        #expect(try #require(outcome { _ in .init(unread: 0) }).0 == .abandon(unread: 0))
    }

    @Test(
        "output that passes through a child process arrives",
        arguments: ["exec > >(sleep 3; cat)", "exec > >(cat | (sleep 3; cat)) 2>&1", "exec > >(tee /dev/null)"])
    func throughChild(redirection: String) async throws {
        try await withAgent { agent in
            let program = Program(arguments: ["bash", "-c", "\(redirection); echo last; exit 3"])
            let session = try await agent.idle()
            let all = try await collect(try await session.run(GuestExecRequest(id: "x", program: program)))
            #expect(all.text == "last\n" && all.errorText.isEmpty && all.exit == .exited(3))
        }
    }

    @Test("a background process that prints after its exec has ended keeps running")
    func survives() async throws {
        try await withAgent { agent in
            let (go, done) = ("\(agent.folder)/go", "\(agent.folder)/done")
            let session = try await agent.idle()
            let wait = "while [ -d \(agent.folder) -a ! -e \(go) ]; do echo tick; sleep 0.1; done"
            let script = "(\(wait); head -c 1000000 /dev/zero && echo late >&2 && touch \(done)) &"
            #expect(try await collect(try await session.run(shell(script))).exit == .exited(0))
            try await session.acknowledge("x")
            let check = "touch \(go); for i in $(seq 1200); do [ -e \(done) ] && exit; sleep 0.1; done; exit 1"
            #expect(try await collect(try await session.run(shell(check, id: "y"))).exit == .exited(0))
        }
    }

    @Test("the main process loses no output while its host is away")
    func hostAway() async throws {
        try await withAgent { agent in
            let go = "\(agent.folder)/go"
            let script = "until [ -e \(go) ]; do sleep 0.05; done; head -c 2000000 /dev/zero"
            let first = try await agent.connect()
            try await first.configure(GuestConfiguration(purpose: .program(Program(arguments: ["sh", "-c", script]))))
            _ = try await first.attach(mainExecID)
            await first.close()
            let second = try await agent.connect()
            try writeFileAtomically(go, [])
            while try await second.execs().first?.written[.standardOutput] ?? 0 < 256 << 10 {}
            _ = try await collect(try await second.run(shell("sleep 0.3")))
            let all = try await collect(try await second.attach(mainExecID, from: [.standardOutput: 0]))
            #expect(all.dropped == 0 && all.output.count == 2_000_000)
        }
    }

    @Test("a small clock offset is slewed, and a large one is stepped")
    func clock() {
        func slew(_ offset: Int64) -> Int? {
            GuestClock.slew(from: Timestamp(milliseconds: 5000), to: Timestamp(milliseconds: 5000 + offset))?.tv_usec
        }
        #expect([0, 40, -128, 129, -4000].map(slew) == [0, 40000, -128_000, nil, nil])
    }
}
