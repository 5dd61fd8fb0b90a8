import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

@Suite("The end of a fenced run", .timeLimit(.minutes(10))) struct FencedRunTests {
    @Test("the event says whether the guard has fenced the VM", arguments: [true, false], [true, false])
    func event(isFenced: Bool, hasDaemon: Bool) async throws {
        try await Rig.with { rig in
            try rig.start()
            let made = try await rig.create("db")
            _ = try await rig.wait(made.operation)
            let id = made.machine.metadata.id
            if !hasDaemon { await rig.kill() }
            if isFenced { rig.host.fence("vm-\(id)-1") } else { rig.host.terminate("vm-\(id)-1") }
            if !hasDaemon { try rig.start() }
            try await rig.wait(id, "failed") { $0?.status.phase == .failed }
            let crashes = try await rig.repositories.events.list(.standard).items.filter { $0.reason == .crashed }.map(
                \.message)
            let expected = isFenced ? "it was fenced" : "killed by signal 9"
            #expect(crashes.count == 1 && crashes.allSatisfy { $0.contains(expected) }, "\(crashes)")
        }
    }
}
