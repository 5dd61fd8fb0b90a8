import CoveyModel
import CoveyRepositories
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

private final class WorkerCount: Sendable {
    let living = Mutex(0)
}

/// Lives as long as its worker.
private final class Witness: PreplanHook {
    private let count: WorkerCount

    init(_ count: WorkerCount) {
        self.count = count
        count.living.withLock { $0 += 1 }
    }

    func preplan() {}

    deinit { count.living.withLock { $0 -= 1 } }
}

@Suite("Stopped VMs", .timeLimit(.minutes(10))) struct RestingTests {
    @Test("have no worker, also after a restart of the agent, and can still be started and deleted")
    func resting() async throws {
        try await Rig.with { rig in
            let count = WorkerCount()
            try rig.start(hooks: { _ in [Witness(count)] })
            var ids: [MachineID] = []
            for number in 0..<40 {
                let (machine, created) = try await rig.create("vm\(number)") { $0.wanted = .stopped }
                #expect(try await rig.wait(created).status.state == .succeeded)
                ids.append(machine.metadata.id)
            }
            try await rig.eventually("no worker is left") { count.living.withLock { $0 } == 0 }
            await rig.kill()

            let agent = try rig.start(hooks: { _ in [Witness(count)] })
            let start = try #require(try await rig.want(ids[39], .startMachine) { $0.wantStart(cold: false) })
            #expect(try await rig.wait(start).status.state == .succeeded)
            try await rig.eventually("all were examined, and only the running VM has a worker") {
                agent.allWorkers.count(where: \.vm.slot.state.hasTriedRecovery) == 40
                    && count.living.withLock { $0 } == 1
            }
            let deletion = try #require(
                try await rig.want(ids[0], .deleteMachine) { $0.markDeleted(because: .requested) })
            #expect(try await rig.wait(deletion).status.state == .succeeded)
            try await rig.eventually("its mailbox is gone") { agent.allWorkers.count == 39 }
        }
    }
}
