internal import CoveyModel
internal import CoveyRepositories

/// Holds the node's CPUs and memory from a VM's start until it has stopped for good, and carries out a preemption.
final class ReservationHook: AdmissionHook, ReconcileHook {
    private let vm: MachineContext
    /// What the stored reservation was last brought in line with.
    private var stored: Reservation?

    init(_ vm: MachineContext) { self.vm = vm }

    func admit(_ machine: VirtualMachine) async throws -> Bool {
        stored = nil
        return try await vm.store.reserve()
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        let (spec, status, now) = (machine.spec, machine.status, vm.clock.now())
        guard !spec.deleting else { return }
        let isAtRest = machine.isOver(at: now)
        let isRestarting = spec.restartRequest > status.observedRestart
        if status.unscheduled?.reason == Condition.preempted, !isAtRest, !isRestarting, spec.wanted != .stopped {
            // A restart stops the VM gracefully, and its start is then refused and queued.
            try await vm.store.updateSpec { $0.restartRequest = spec.restartRequest + 1 }
        }
        let wanted = Reservation(machine, isRunning: !isAtRest)
        guard wanted != stored else { return }
        try await vm.store.updateReservation { $0.isOver(at: now) }
        stored = wanted
    }
}
