import CoveyGuestChannel
import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyGuest

/// A machine that goes on as a copy of itself. Nothing is really held here: the programs wait for files.
@Suite("A copy of a machine that runs", .timeLimit(.minutes(10)))
struct CopyTests {
    private static let identity = "0123456789abcdef0123456789abcdef"
    private static let moment = Timestamp(milliseconds: 1_700_000_000_000)

    private func news(_ identity: String = CopyTests.identity, _ name: String = "copy") -> GuestGoingOn {
        GuestGoingOn(
            clock: CopyTests.moment, seed: [1, 2, 3], copy: GuestCopy(identity: identity, hostname: name))
    }

    private func put(_ path: String, _ text: String, mode: UInt32 = 0o644) throws {
        try writeFileAtomically(path, Array(text.utf8), mode: mode)
    }

    private func isConflict(_ error: any Error) -> Bool { (error as? CoveyError)?.code == .conflict }

    @Test("a program that the source's host had started goes on: its input ends, nothing blocks it, nobody lists it")
    func execs() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            let folder = agent.folder
            let script =
                "cat > \(folder)/in; head -c 3000000 /dev/zero; head -c 1000000 /dev/zero >&2; touch \(folder)/end"
            let stream = try await session.run(shell(script, input: true, overflow: .block))
            try await session.start(shell("exit 3", id: "over"))
            try await stream.write(Array("of the source\n".utf8))
            while (try? readText("\(folder)/in")) != "of the source\n" { try await session.ping() }
            try await session.hold()
            var told = news()
            told.sharesMemory = true
            try await session.goOn(told)
            #expect(try await session.execs().isEmpty)
            await #expect { _ = try await collect(stream) } throws: { isConflict($0) }
            while !fileExists("\(folder)/end") { try await session.ping() }
            #expect(try readText("\(folder)/in") == "of the source\n")
            #expect(
                agent.record.all == [
                    "configure h", "hold", "clock \(CopyTests.moment)", "reseed 3", "become copy", "let go, sharing",
                ])
            await session.close()
            let next = try await agent.connect()
            #expect(!next.hello.held && next.hello.configured && next.hello.hostname == "copy")
            #expect(try await collect(try await next.run(shell("echo new"))).text == "new\n")
        }
    }

    @Test("a warmed-up copy stays frozen, and later only takes its final name, runs the hooks and thaws")
    func warmUp() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            try makeFolder("\(agent.folder)/fork.d")
            try put("\(agent.folder)/fork.d/a", "#!/bin/sh\necho $COVEY_HOSTNAME >> \(agent.folder)/ran", mode: 0o755)
            try await session.hold()
            var early = news(CopyTests.identity, "idle")
            early.copy?.staysFrozen = true
            try await session.goOn(early)
            await session.close()
            let next = try await agent.connect()
            #expect(next.hello.held && next.hello.hostname == "idle" && !fileExists("\(agent.folder)/ran"))
            try await next.goOn(news(CopyTests.identity, "job"))
            #expect(try readText("\(agent.folder)/ran") == "job\n")
            let steps = agent.record.all.filter { !$0.hasPrefix("clock") }
            #expect(
                steps == ["configure h", "hold", "reseed 3", "become idle", "hold", "reseed 3", "rename job", "let go"])
            await #expect { try await next.goOn(early) } throws: { isConflict($0) }
        }
    }

    @Test("a copy goes down as soon as the programs of its source have ended")
    func shutdown() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            try await session.start(shell("while ! test -e \(agent.folder)/go; do sleep 0.01; done"))
            try await session.hold()
            try await session.goOn(news())
            try await session.shutdown(.powerOff, grace: .seconds(3600))
            while !agent.record.all.contains("begin powerOff") { try await session.ping() }
            #expect(!agent.record.all.contains("end powerOff"))
            try put("\(agent.folder)/go", "")
            while !agent.record.all.contains("end powerOff") { try await session.ping() }
        }
    }

    @Test("a process number that comes round again is not taken for a program's that has ended")
    func number() throws {
        let loop = try EventLoop()
        // What it leaves behind holds its output open, so that it is listed still when it has ended.
        let exec = Exec(shell("sleep 1000 &"), ProgramDefaults(), loop: loop)
        let pid = try #require(exec.pid)
        defer {
            _ = kill(-pid, SIGKILL)
            exec.close()
        }
        exec.begin()
        let programs = CutOffExecs()
        programs.take(exec)
        while kill(pid, 0) == 0 { try loop.turn(limit: .milliseconds(10)) }
        #expect(!programs.reap(pid))
    }

    @Test("a program with a terminal reads its end, also behind half a line")
    func terminal() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            let stream = try await session.run(
                shell("echo up; cat > \(agent.folder)/in; touch \(agent.folder)/end", terminal: true))
            #expect(try await stream.next() != nil)
            try await stream.write(Array("half".utf8))
            try await session.hold()
            try await session.goOn(news())
            while !fileExists("\(agent.folder)/end") { try await session.ping() }
        }
    }

    @Test("the main program stays, its output begins anew at 0, and what it writes from then on is whole")
    func main() async throws {
        try await withAgent { agent in
            let source = try await agent.connect()
            let script =
                "head -c 600000 /dev/zero; while ! test -e \(agent.folder)/go; do sleep 0.01; done; "
                + "seq 1 100000; exit 5"
            let program = Program(arguments: ["sh", "-c", script], standardInput: true)
            try await source.configure(
                GuestConfiguration(hostname: "web", purpose: .program(program), overflow: .block))
            let before = try await source.attach(mainExecID)
            try await before.write(Array("never read\n".utf8))
            var read = 0
            while read < 600_000, case .bytes(_, _, let bytes)? = try await before.next() { read += bytes.count }
            #expect(read == 600_000)
            try await source.hold()
            await source.close()
            let session = try await agent.connect()
            #expect(session.hello.held && session.hello.configured)
            try await session.goOn(news())
            let listed = try await session.execs()
            #expect(listed.map(\.id) == [mainExecID])
            #expect(listed.first?.written[.standardOutput] == 0 && listed.first?.inputTaken == 0)
            let stream = try await session.attach(mainExecID, from: [.standardOutput: 0, .standardError: 0])
            try put("\(agent.folder)/go", "")
            let all = try await collect(stream)
            #expect(all.text == (1...100_000).map { "\($0)\n" }.joined())
            #expect(all.dropped == 0 && all.exit == .exited(5))
            try await session.acknowledge(mainExecID)
        }
    }

    @Test("a repeat changes nothing, and one that is not held becomes no other")
    func repeated() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            await #expect { try await session.goOn(news()) } throws: { isConflict($0) }
            try await session.hold()
            try await session.goOn(news())
            try await session.start(shell("sleep 1000", id: "own"))
            try await session.goOn(news())
            #expect(try await session.execs().map(\.id) == ["own"])
            #expect(agent.record.all.count { $0 == "become copy" } == 1)
            await #expect {
                try await session.goOn(news("fedcba9876543210fedcba9876543210", "other"))
            } throws: { isConflict($0) }
            try await session.hold()
            try await session.goOn(news("fedcba9876543210fedcba9876543210", "other"))
            #expect(agent.record.all.contains("become other"))
            #expect(try await session.execs().isEmpty)
        }
    }

    @Test("a program that is asked for while all are held begins when they go on, and is the copy's own")
    func postponed() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            try await session.hold()
            let late = Task { try await collect(try await session.run(shell("cat \(agent.folder)/news"))) }
            for _ in 0..<50 { try await session.ping() }
            #expect(try await session.execs().isEmpty)
            try put("\(agent.folder)/news", "told\n")
            try await session.goOn(news())
            #expect(try await late.value.text == "told\n")
            // One whose host is gone begins never.
            try await session.hold()
            let lost = Task { try await session.start(shell("true", id: "lost")) }
            for _ in 0..<50 { try await session.ping() }
            await session.close()
            await #expect(throws: (any Error).self) { try await lost.value }
            let next = try await agent.connect()
            try await next.goOn(GuestGoingOn(clock: CopyTests.moment, seed: []))
            #expect(try await next.execs().allSatisfy { $0.id != "lost" })
        }
    }

    @Test("where an identity cannot be taken on, that is the answer, and programs are held as before")
    func refused() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            try await session.start(shell("sleep 1000"))
            try await session.hold()
            agent.record.refuse(CoveyError(.failure, "the root is read-only"))
            await #expect { try await session.goOn(news()) } throws: {
                ($0 as? CoveyError)?.message == "the root is read-only"
            }
            #expect(!agent.record.all.contains("let go"))
            await session.close()
            let next = try await agent.connect()
            #expect(next.hello.held && next.hello.hostname == "h")
            #expect(try await next.execs().map(\.id) == ["x"])
            agent.record.refuse(nil)
            try await next.goOn(news())
            #expect(agent.record.all.last == "let go")
        }
    }

    @Test("the user's own programs run in order with the new name, before the answer and before anybody goes on")
    func hook() async throws {
        try await withAgent { agent in
            let folder = agent.folder
            try makeFolder("\(folder)/fork.d")
            let said = "\(folder)/said"
            try put("\(folder)/fork.d/10-first", "#!/bin/sh\necho $COVEY_HOSTNAME >> \(said)\nexit 9\n", mode: 0o755)
            try put(
                "\(folder)/fork.d/20-second",
                "#!/bin/sh\nwhile ! test -e \(folder)/go; do sleep 0.01; done\necho $COVEY_MACHINE_ID >> \(said)\n",
                mode: 0o755)
            try put("\(folder)/fork.d/15-text", "#!/bin/sh\necho text >> \(said)\n")
            try put("\(folder)/fork.d/.hidden", "#!/bin/sh\necho hidden >> \(said)\n", mode: 0o755)
            try makeFolder("\(folder)/fork.d/30-folder", mode: 0o755)
            let session = try await agent.idle()
            try await session.hold()
            let first = Task { try await session.goOn(news()) }
            while (try? readText(said)) != "copy\n" { try await session.ping() }
            // Whoever asked goes; the next host asks again.
            await session.close()
            _ = await first.result
            let next = try await agent.connect()
            #expect(next.hello.held && next.hello.hostname == "copy")
            let second = Task { try await next.goOn(news()) }
            await #expect { try await next.goOn(GuestGoingOn(clock: CopyTests.moment, seed: [])) } throws: {
                isConflict($0)
            }
            #expect(!agent.record.all.contains("let go"))
            try put("\(folder)/go", "")
            try await second.value
            #expect(try readText(said) == "copy\n\(CopyTests.identity)\n")
            #expect(agent.record.all.suffix(2) == ["become copy", "let go"])
        }
    }

    @Test("a busy host extends the limit of the hooks")
    func stretchedHook() async throws {
        try await withAgent { agent in
            try makeFolder("\(agent.folder)/fork.d")
            try put("\(agent.folder)/fork.d/slow", "#!/bin/sh\nsleep 6\ntouch \(agent.folder)/done\n", mode: 0o755)
            let session = try await agent.idle()
            try await session.hold()
            var request = news()
            request.slowdown = 10
            try await session.goOn(request)
            #expect(fileExists("\(agent.folder)/done"))
        }
    }

    @Test("programs of the user that take too long are ended, and the rest is left out")
    func slowHook() throws {
        let folder = "/tmp/cvy-hook-\(UInt32.random(in: .min ... .max))"
        try makeFolder(folder)
        defer { try? removeTree(folder) }
        try put("\(folder)/1", "#!/bin/sh\necho $$ > \(folder)/pid\nsleep 1000\n", mode: 0o755)
        try put("\(folder)/2", "#!/bin/sh\ntouch \(folder)/never\n", mode: 0o755)
        let loop = try EventLoop()
        var isDone = false
        let hook = ForkHook(
            GuestCopy(identity: CopyTests.identity, hostname: "copy"), in: folder, within: .seconds(3),
            ProgramDefaults(), loop: loop
        ) { isDone = true }
        while !isDone { try loop.turn(limit: .seconds(1)) }
        let pid = try #require(Int32(try readText("\(folder)/pid").trimmed))
        while kill(pid, 0) == 0 { try loop.turn(limit: .milliseconds(10)) }
        #expect(!fileExists("\(folder)/never"))
        hook.cancel()
    }
}
