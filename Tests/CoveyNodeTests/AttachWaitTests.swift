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

    @Test(
        "after a daemon restart it waits briefly for its client to reconnect, whatever its age",
        arguments: [Duration.zero, .seconds(3600)], [true, false])
    func awaitsReconnect(age: Duration, reconnects: Bool) async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let (machine, created) = try await rig.create("once") {
                $0.removeWhenStopped = true
                $0.awaitsAttach = true
            }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            await rig.kill()
            rig.host.finishProgram("vm-\(id)-1", .exited(7))
            time.clock.advance(by: age)
            let agent = try rig.start(clock: time.node)
            let stopped = try await rig.wait(id, "stopped") { $0 == nil || $0?.status.phase == .stopped }
            try #require(stopped?.spec.deleting == false)
            let channel = try await agent.channel(id, mainExecID)
            let logs = channel.follow(attached: false)
            // A reader of the logs is not that client, so the worker sets its alarm again.
            await time.reach(age + AttachWaitHook.interval)
            await time.clock.waitForSleeper(until: age + AttachWaitHook.interval * 2)
            #expect(try await !rig.repositories.machines.get(id).spec.deleting)
            let follower = reconnects ? channel.follow(attached: true) : nil
            time.clock.advance(by: reconnects ? AttachWaitHook.interval : AttachWaitHook.reconnectPatience)
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(channel.exitCode == 7)
            withExtendedLifetime((logs, follower)) {}
        }
    }
}
