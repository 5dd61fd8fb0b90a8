import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct RecordingTests {
    private func request(_ id: String, _ arguments: String...) -> GuestExecRequest {
        GuestExecRequest(id: id, program: Program(arguments: arguments))
    }

    private func running(_ rig: Rig) async throws -> MachineID {
        let (machine, made) = try await rig.create("web")
        _ = try await rig.wait(made)
        return machine.metadata.id
    }

    @Test("a recorder that fails is started again within its session")
    func restarts() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            rig.host.fail("attach", times: 2, with: CoveyError(.deadline, "the guest is slow"))
            let (machine, _) = try await rig.create("web", program: ["say", "hello"])
            let id = machine.metadata.id
            try await rig.wait(id, "the exit code") { $0?.status.exitCode == 0 }
            let entries = try await agent.channel(id, mainExecID).follow(attached: false).available()
            #expect(entries?.map(\.content) == [.output(Array("hello\n".utf8)), .exit(0)])
        }
    }

    @Test("an exec whose start was not confirmed is recorded if it did start")
    func unconfirmed() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let id = try await running(rig)
            let main = try await agent.channel(id, mainExecID)
            try await rig.eventually("the main process is recorded") { main.hasBegun }
            rig.host.fail("attach", times: 1, with: .mayHaveStarted(CoveyError(.deadline, "the guest is slow")))
            let error = await #expect(throws: CoveyError.self) { try await agent.exec(id, request("e", "exit", "7")) }
            #expect(error?.code == .outcomeUnknown)
            #expect(try await agent.channel(id, "e").waitForExit() == 7)
        }
    }

    @Test("an exec that is cut off by its VM's end does not get the main process's exit code")
    func cutOff() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let id = try await running(rig)
            let channel = try await agent.exec(id, request("e", "sleep"))
            rig.host.finishProgram("vm-\(id)-1", .exited(0))
            #expect(try await channel.waitForExit() == 137)
        }
    }

    @Test("the newest 100 finished execs are kept, with those that run or have a client, and the error says so")
    func pruning() async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let id = try await running(rig)
            _ = try await agent.exec(id, request("0-runs", "sleep"))
            try await agent.holding(id, exec: "0-held") {
                for name in ["0-held"] + (100..<203).map({ "\($0)" }) {
                    _ = try await agent.exec(id, request(name, "exit", "0")).waitForExit()
                }
            }
            for kept in ["0-runs", "0-held", "102"] { _ = try await agent.channel(id, kept) }
            let error = await #expect(throws: CoveyError.self) { try await agent.channel(id, "101") }
            #expect(error?.remedy?.contains("newest 100 finished execs") == true)
        }
    }

    @Test("output that the guest dropped or the journal rotated out is an error that counts it")
    func gaps() throws {
        func read(_ start: OutputGaps, _ entries: [(JournalEntry.Content, Int64)]) -> OutputGaps {
            var gaps = start
            for (content, offset) in entries {
                gaps.note(JournalEntry(time: Rig.now(), content: content, offset: offset))
            }
            return gaps
        }
        let whole = OutputGaps(output: 0, error: 0)
        try read(whole, [(.output([1, 2]), 0), (.error([1]), 0), (.output([3]), 2)]).checkComplete(exitCode: 0)
        let dropped = read(whole, [(.output([1]), 0), (.lost(9), 1), (.output([2]), 10)])
        let error = #expect(throws: CoveyError.self) { try dropped.checkComplete(exitCode: 3) }
        #expect(error?.message == "9 bytes of output were lost; the command itself exited with code 3")
        try dropped.checkNoneSkipped()
        let rotated: [(JournalEntry.Content, Int64)] = [(.output([]), 500), (.error([]), 20), (.output([1]), 500)]
        #expect(read(whole, rotated).missing == 520)
        #expect(read(OutputGaps(output: 501, error: 20), rotated).missing == 0)
        #expect(read(OutputGaps(), rotated).missing == 0)
        #expect(throws: CoveyError.self) { try read(OutputGaps(), [(.output([1]), 0)] + rotated).checkNoneSkipped() }
    }

    @Test("a running guest is sent the time every minute")
    func clock() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await running(rig)
            try await rig.eventually("three updates") {
                time.clock.advance(by: .seconds(1))
                return rig.host.guestClock("vm-\(id)-1").map { $0 >= time.at(.seconds(180)) } == true
            }
        }
    }
}
