internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM

/// Puts the VMM of an HA VM under the guard's fence deadline before it is started.
struct FenceHook: AdmissionHook, PrestartHook, PoststopHook, ReconcileHook {
    let vm: MachineContext
    let heartbeat: Heartbeat

    func admit(_ machine: VirtualMachine) -> Bool { !machine.spec.isHighlyAvailable || hasLease() }

    func prestart(_ launch: inout Launch) async throws {
        guard launch.machine.spec.isHighlyAvailable else { return }
        let name = launch.plan.processName
        launch.undo.add { [heartbeat] in try await heartbeat.fence(.release(name)) }
        try await cover(name, of: launch.machine)
    }

    func poststop(_ handle: MachineHandle) async throws { try await heartbeat.fence(.release(handle.processName)) }

    /// A VM may have been started before its host was in a cluster.
    func reconcile(_ machine: VirtualMachine) async throws {
        try await vm.clearCondition(Condition.failoverBlocked, current: machine)
        guard machine.spec.isHighlyAvailable, let run = vm.run, hasLease() else { return }
        try await cover(run.vmm.handle.processName, of: machine)
    }

    private func hasLease() -> Bool {
        if heartbeat.isValid { return true }
        vm.alarms.wake(after: .milliseconds(500))
        return false
    }

    private func cover(_ process: String, of machine: VirtualMachine) async throws {
        try await heartbeat.fence(.cover(process))
        let guarded = Condition.guarded(since: vm.clock.now())
        try await vm.setCondition(
            guarded.type, guarded.state, reason: guarded.reason, guarded.message, current: machine)
    }
}

extension Condition {
    /// Says that a VM's VMM is under the guard's fence deadline.
    static func guarded(since: Timestamp) -> Condition {
        Condition(
            type: Condition.fenced, state: .yes, reason: "Guarded",
            message: "if its node is cut off, it is killed and restarted elsewhere", since: since)
    }
}
