import CoveyModel
import CoveyRepositories
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct ExpiryDuringSaveTests {
    private final class Save: Sendable {
        let isActive = Mutex(true)
        let turns = Mutex(0)
    }

    /// Marks a VM with a TTL as being saved, and counts its worker's turns.
    private struct SaveHook: PlanHook, ReconcileHook {
        let vm: MachineContext
        let save: Save

        func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
            if machine.spec.expiresAt != nil { vm.run?.note(.saving(save.isActive.withLock { $0 })) }
            return action
        }

        func reconcile(_ machine: VirtualMachine) {
            if machine.spec.expiresAt != nil { save.turns.withLock { $0 += 1 } }
        }
    }

    @Test("a TTL that expires during a save or live migration waits for its end, without a busy loop")
    func waits() async throws {
        try await Rig.with { rig in
            let save = Save()
            try rig.start(hooks: { [SaveHook(vm: $0, save: save)] })
            let (machine, created) = try await rig.create("web")
            let id = machine.metadata.id
            try await rig.complete(created)
            _ = try await rig.repositories.machines.updateSpec(id) { $0.expiresAt = Rig.now() }
            try await rig.eventually("the worker has seen the TTL") { save.turns.withLock { $0 } > 0 }
            for name in ["one", "two", "three"] { try await rig.complete(rig.create(name).operation) }
            #expect(save.turns.withLock { $0 } < 20 && rig.host.living(id).count == 1)

            save.isActive.withLock { $0 = false }
            _ = try await rig.repositories.machines.updateSpec(id) { $0.description = "saved" }
            try await rig.wait(id, "it is deleted") { $0 == nil }
        }
    }
}
