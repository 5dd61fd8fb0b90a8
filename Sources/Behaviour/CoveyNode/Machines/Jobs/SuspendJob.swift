internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Saves a run's memory to disk. Once that is stored, the planner stops the VMM.
struct SuspendJob: MachineJob, ReconcileHook {
    let vm: MachineContext
    let saved: SavedMemory
    let rollback: SaveRollback
    let task = JobTask()

    /// Returns whether to plan again.
    func start(_ machine: VirtualMachine) async throws -> Bool {
        guard let run = vm.run, !run.state.isSaving else { return false }
        let (vmm, record): (any SavingVMM, RunRecord)
        do { (vmm, record) = try await saved.checkSavable(machine, run) } catch let error where !error.stopsWorker {
            try await rollback.failSuspend(machine, CoveyError.wrapping(error))
            return true
        }
        run.note(.saving(true))
        launch(in: run) { [vm, saved, session = run.session] in
            let at = vm.clock.now()
            let file = try await vm.pool.run { try saved.directory.begin() }
            // Unfrozen processes would briefly see the old time after the restore. A paused guest would get the request
            // only when it is resumed.
            if let session, !run.state.isPaused, session.hello.abilities.contains(.hold) {
                do { try await session.freeze(within: .seconds(5)) } catch let error as CoveyError {
                    vm.logger.info("cannot freeze the guest's processes", metadata: ["error": "\(error)"])
                }
            }
            // The memory may be discarded by a cold start or a deletion. A paused guest has flushed already.
            do {
                if !run.state.isPaused { try await session?.flushIfSupported(within: machine.saveLimit / 2) }
            } catch let error as CoveyError {
                vm.logger.warning("cannot flush the guest's disks", metadata: ["error": "\(error)"])
            }
            run.link.pause(true)
            session?.listen(false)
            try vm.faults.reach("suspend.begun")
            try await vmm.save(to: file, within: machine.saveLimit)
            try vm.faults.reach("suspend.written")
            let size = try await saved.commit(saved.directory, file, record, within: machine.saveLimit)
            try vm.faults.reach("suspend.kept")
            return SuspendedRun(runGeneration: run.generation, at: at, size: size)
        }
        return false
    }

    func finish(_ result: Result<SuspendedRun, CoveyError>) async throws {
        vm.run?.note(.saving(false))
        switch result {
        case .failure(let error): try await rollback.failSave(error)
        case .success(let suspended):
            try await vm.store.updateStatus { $0.suspended = suspended }
            try vm.faults.reach("suspend.recorded")
        }
    }

    /// A failure has been reported by now. During a host shutdown it is remembered, so that the VM is stopped instead.
    func reconcile(_ machine: VirtualMachine) {
        if machine.spec.hold == nil { vm.run?.note(.suspendFailed(nil)) }
    }
}
