internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// Puts the VMM of an HA VM under the guard's fence deadline before it is started, or when it becomes one.
final class FenceHook: AdmissionHook, PrestartHook, PoststopHook, ReconcileHook {
    private let vm: MachineContext
    private let heartbeat: Heartbeat
    /// The VMM that is known not to be covered.
    private var released: String?

    init(vm: MachineContext, heartbeat: Heartbeat) {
        self.vm = vm
        self.heartbeat = heartbeat
    }

    func admit(_ machine: VirtualMachine) -> Bool { !machine.spec.isHighlyAvailable || hasLease() }

    func prestart(_ launch: inout Launch) async throws {
        guard launch.machine.spec.isHighlyAvailable else {
            return try await vm.clearCondition(.fenced, current: launch.machine)
        }
        let name = launch.plan.processName
        launch.undo.add { [heartbeat] in try await heartbeat.fence(.release(name)) }
        try await cover(name, of: launch.machine)
    }

    func poststop(_ handle: MachineHandle) async throws { try await heartbeat.fence(.release(handle.processName)) }

    /// A VM may have been started before its host was in a cluster.
    func reconcile(_ machine: VirtualMachine) async throws {
        try await vm.clearCondition(.failoverBlocked, current: machine)
        guard machine.spec.isHighlyAvailable else { return try await uncover(machine) }
        guard let run = vm.run, hasLease() else { return }
        try await cover(run.vmm.handle.processName, of: machine)
    }

    /// Releases a VM that is no longer HA. The condition goes first: a failover relies on it.
    private func uncover(_ machine: VirtualMachine) async throws {
        try await vm.clearCondition(.fenced, current: machine)
        guard machine.spec.placement?.onPartition == .keep, let name = vm.run?.vmm.handle.processName, name != released
        else { return }
        try await heartbeat.fence(.release(name))
        released = name
    }

    private func hasLease() -> Bool {
        if heartbeat.isValid { return true }
        vm.alarms.wake(after: .milliseconds(500))
        return false
    }

    private func cover(_ process: String, of machine: VirtualMachine) async throws {
        released = nil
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
            type: .fenced, state: .yes, reason: "Guarded",
            message: "if its node is cut off, it is killed and restarted elsewhere", since: since)
    }
}
