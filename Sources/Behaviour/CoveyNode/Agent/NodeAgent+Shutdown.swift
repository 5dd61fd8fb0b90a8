package import CoveyModel
internal import CoveySystem
internal import CoveyVMM

extension NodeAgent {
    /// Shuts every guest down without the store. As their records say that they run, they start at the host's next boot.
    package func stopMachines(within limit: Duration) async throws -> [MachineShutdown] {
        let hold = HostHold(boot: node.bootID, grace: max(limit - RunStateMachine.killLimit, limit / 2))
        return try await withThrowingTaskGroup(of: MachineShutdown.self) { group in
            for vm in allWorkers.map(\.vm) where vm.slot.presence != .none {
                vm.slot.update { $0.unstoredHold = hold }
                group.addTask { try await self.stop(vm, hold, within: limit) }
            }
            return try await group.reduce(into: []) { $0.append($1) }.sorted { $0.name < $1.name }
        }
    }

    /// Whether a VM is on this node, or has left and is still being cleaned up.
    package func manages(_ id: MachineID) -> Bool { worker(id) != nil }

    /// Forgets the holds of ``stopMachines(within:)`` that have not been stored yet.
    package func cancelShutdown() {
        for vm in allWorkers.map(\.vm) where vm.slot.state.unstoredHold != nil {
            vm.slot.update { $0.unstoredHold = nil }
            vm.post(Reconcile())
        }
    }

    private func stop(_ vm: MachineContext, _ hold: HostHold, within limit: Duration) async throws -> MachineShutdown {
        let known = vm.slot.state.lastKnown
        var outcome = MachineShutdown(name: known?.name ?? "\(vm.id)", isDone: false, phase: .unknown)
        if known?.isHighlyAvailable == true {
            outcome.warning =
                "the cluster does not know that it has stopped: start this host before the others, "
                + "or it may fail over and lose its last writes"
        }
        guard let run = vm.run else { return outcome }
        let grace = min(known?.stopTimeout ?? limit, .milliseconds(hold.graceMilliseconds))
        // The worker may be stuck in a call to the store, so the effects are performed here.
        _ = run.on(.stopRequested(.graceful, because: .hostDown, grace: grace))
        run.shutDownGuest(grace: grace, on: vm)
        run.setPaused(false)
        vm.post(Reconcile())
        do {
            try await withDeadline(limit, "stopping the VM") { [supervisor] in
                try await run.member?.waitForExit()
                guard run.member == nil else { return }
                _ = try await ifFound { try await supervisor.waitForExit(run.vmm.handle.processName) }
            }
            (outcome.isDone, outcome.phase) = (true, .stopped)
        } catch let error as CoveyError where error.code == .deadline { outcome.phase = .stopping }
        return outcome
    }
}
