internal import CoveyModel
internal import CoveyRepositories

/// Starts VMs after the host has rebooted.
struct HostBootHook: ReconcileHook {
    let vm: MachineContext

    func reconcile(_ machine: VirtualMachine) async throws {
        let boot = vm.node.bootID
        guard !machine.spec.deleting, machine.startsAtBoot, !boot.isEmpty, machine.status.bootID != boot else {
            return
        }
        try await vm.store.updateStatus { $0.bootID = boot }
    }

    /// If the host has rebooted, lifts the hold of its shutdown and applies `startAtBoot`. Idempotent.
    func handleReboot(bootIDOfHandle: String?) async throws {
        guard let machine = try await ifFound({ try await vm.store.current() }) else { return }
        let (boot, status) = (vm.node.bootID, machine.status)
        guard !boot.isEmpty, !machine.spec.deleting else { return }
        let isNewBoot = (status.bootID ?? bootIDOfHandle).map { $0 != boot } ?? false
        guard isNewBoot || machine.spec.hold.map({ $0.boot != boot }) ?? false else { return }
        let staysDown = status.isDown && (status.lastEnd != .hostDown || machine.spec.onHostShutdown == .stayDown)
        let startsAtBoot: Bool = machine.startsAtBoot
        try await vm.store.updateSpec { spec in
            if let hold = spec.hold, hold.boot != boot { spec.hold = nil }
            guard isNewBoot, startsAtBoot, spec.pool == nil else { return }
            if spec.wanted == .stopped {
                (spec.wanted, spec.stopMode) = (.running, .graceful)
                spec.startRequest += 1
            } else if staysDown && spec.startRequest <= status.observedStart {
                spec.startRequest += 1
            }
        }
        try vm.faults.reach("boot.wanted")
        if isNewBoot { try await vm.store.updateStatus { $0.bootID = boot } }
    }
}
