internal import CoveyModel
internal import CoveyRepositories

/// Routes each decision of the ``MachinePlanner`` to the part that performs it.
struct MachineActions {
    let vm: MachineContext
    let starter: RunStarter
    let runner: RunSupervisor
    let pause: PauseHook
    let expiry: ExpiryHook
    let suspend: SuspendJob
    let capture: CaptureJob
    let clone: CloneJob
    let deletion: Deletion

    /// Performs an action. Returns whether to plan again in this turn.
    func perform(_ action: MachineAction, on machine: VirtualMachine) async throws -> Bool {
        switch action {
        case .nothing: return false
        case .wait(let until):
            vm.alarms.wake(after: until.since(vm.clock.now()))
            return false
        case .start(let reason): return try await starter.start(machine, reason)
        case .stop(let mode, let end): return try await runner.stop(machine, mode, because: end)
        case .suspend: return try await suspend.start(machine)
        case .fork: return try await capture.start(machine)
        case .pause: try await pause.pause(machine)
        case .resume: try await pause.resume(machine)
        case .expire: try await expiry.expire(machine)
        case .markForDeletion: try await vm.store.updateSpec { $0.markDeleted(because: .finished) }
        case .acknowledgeStart:
            try await vm.store.updateStatus { status in
                status.observedStart = machine.spec.startRequest
                status.observedGeneration = machine.metadata.generation
            }
        case .settle:
            try await vm.store.updateStatus { status in
                try status.move(to: .stopped)
                // It starts with the host's next boot, although it never ran in this one.
                if machine.spec.hold != nil && machine.spec.wanted != .stopped { status.lastEnd = .hostDown }
                status.acknowledge(machine)
            }
        case .copyDisk:
            try clone.start(machine)
            return false
        case .delete:
            try await deletion.delete(machine)
            vm.slot.update { $0.isGone = true }
            return false
        }
        return true
    }
}
