import CoveyGuestProtocol
import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct AttachWaitTests {
    @Test("a VM with --rm waits for its creator to attach, but not for ever", arguments: [true, false])
    func awaitsAttach(attaches: Bool) async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let agent = try rig.start(clock: time.node)
            let id = try await rig.create("once", program: ["exit", "7"]) {
                $0.removeWhenStopped = true
                $0.awaitsAttach = true
            }.machine.metadata.id
            try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            // Another VM's whole life gives the worker its time.
            let other = try await rig.create("other", program: ["exit", "0"]) { $0.removeWhenStopped = true }
            try await rig.wait(other.machine.metadata.id, "gone") { $0 == nil }
            #expect(try await !rig.repositories.machines.get(id).spec.deleting)
            await time.clock.waitForSleeper(until: AttachWaitHook.interval)
            let channel = try await agent.channel(id, mainExecID)
            let follower = attaches ? channel.follow(attached: true) : nil
            time.clock.advance(by: attaches ? AttachWaitHook.interval : AttachWaitHook.patience)
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(channel.exitCode == 7)
            withExtendedLifetime(follower) {}
        }
    }
}
