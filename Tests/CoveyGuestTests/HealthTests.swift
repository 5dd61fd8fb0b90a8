import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyGuest

@Suite(.timeLimit(.minutes(10))) struct HealthTests {
    /// What the guest says, until `enough` of it was heard.
    private func heard(
        _ session: any GuestSession, _ enough: ([GuestHealth]) throws -> Bool
    ) async throws -> [GuestHealth] {
        var all: [GuestHealth] = []
        for await event in session.events {
            guard case .health(let health) = event else { continue }
            all.append(health)
            if try enough(all) { return all }
        }
        throw CoveyError(.unavailable, "the session ended after \(all)")
    }

    @Test("each change of health is told once with its reason and what was said, and again to a host that comes later")
    func changes() async throws {
        try await withAgent { agent in
            let mark = "\(agent.folder)/well"
            try writeFileAtomically(mark, [], mode: 0o600)
            let script = "test -e \(mark) && echo fine && exit 0; echo out; printf 'not\\a\\n well' >&2; exit 7"
            let probe = Probe(
                .exec(["/bin/sh", "-c", script]), period: .milliseconds(100), failures: 2, successes: 2)
            let session = try await agent.idle()
            try await session.setHealth(probe)
            let said = try await heard(session) { all in
                if all.count == 1 { try removeFile(mark) }
                if all.count == 2 { try writeFileAtomically(mark, [], mode: 0o600) }
                return all.count == 3
            }
            #expect(said.map(\.isWell) == [true, false, true])
            #expect(said[0] == GuestHealth(isWell: true, output: "fine"))
            #expect(said[1].reason == "\(probe.action): exit code 7" && said[1].output == "out not well")
            await session.close()
            let again = try await agent.connect()
            #expect(try await heard(again) { _ in true } == [said[2]])
            // The same probe goes on, and is said again; another begins anew.
            try await again.setHealth(probe)
            #expect(try await heard(again) { _ in true } == [said[2]])
            try await again.setHealth(Probe(.exec(["false"]), period: .milliseconds(100), failures: 1))
            #expect(try await heard(again) { _ in true }.map(\.reason) == ["exec:false: exit code 1"])
            try await again.setHealth(nil)
            await again.close()
        }
    }

    @Test("what a probe says is bounded, and a probe that hangs is ended and counts as a failure")
    func bounds() async throws {
        try await withAgent { agent in
            let script = "yes chatter | head -c 100000; exec sleep 1000"
            let probe = Probe(
                .exec(["/bin/sh", "-c", script]), period: .milliseconds(100), timeout: .seconds(5), failures: 1)
            let session = try await agent.idle()
            try await session.setHealth(probe)
            let said = try await heard(session) { _ in true }
            #expect(said[0].reason == "\(probe.action): no response within 5s")
            #expect(said[0].output.utf8.count <= GuestHealth.longestOutput && said[0].output.hasSuffix("chatter"))
            await session.close()
        }
    }

    @Test("a probe's program ends with its attempt, and nothing of it is held", arguments: [true, false])
    func program(isCancelled: Bool) throws {
        let loop = try EventLoop()
        let probe = Probe(.exec(["/bin/sleep", "60"]), timeout: .milliseconds(100))
        var isOver = false
        let asked = ProbeAttempt(probe, ProgramDefaults(), loop: loop) { _ in isOver = true }
        let pid = try #require(asked.exec?.pid)
        let pipe = try linkTarget("/proc/\(pid)/fd/1")
        if isCancelled { asked.cancel() } else { while !isOver { try loop.turn(limit: .seconds(1)) } }
        var status: Int32 = 0
        #expect(waitpid(pid, &status, 0) == pid && status == SIGKILL)
        let held = try listFolder("/proc/self/fd").filter { (try? linkTarget("/proc/self/fd/\($0)")) == pipe }
        #expect(held.isEmpty)
        withExtendedLifetime(asked) {}
    }

    @Test("before a machine is configured nothing of it is asked")
    func early() async throws {
        try await withAgent { agent in
            let session = try await agent.connect()
            let error = await #expect(throws: CoveyError.self) { try await session.setHealth(Probe(.tcp(port: 1))) }
            #expect(error?.code == .conflict)
            await session.close()
        }
    }

    @Test("health survives the way to the guest and back, and what a guest says of it is bounded")
    func wire() throws {
        for probe in [nil, Probe(.http(port: 80, path: "/x"), period: .seconds(3))] {
            let request = GuestRequest.setHealth(probe)
            let decoded = try GuestRequest.decode(request.encoded(number: 7))
            #expect(decoded.number == 7 && decoded.request == request)
        }
        let event = GuestEvent.health(GuestHealth(isWell: false, reason: "no", output: "really"))
        #expect(try GuestEvent.decode(event.encoded) == event)
        let long = GuestEvent.health(GuestHealth(isWell: true, output: String(repeating: "x\u{1b}", count: 5000)))
        guard case .health(let read) = try GuestEvent.decode(long.encoded) else {
            Issue.record("it is no health")
            return
        }
        #expect(read.output.count <= GuestHealth.longestOutput && !read.output.contains("\u{1b}"))
    }
}
