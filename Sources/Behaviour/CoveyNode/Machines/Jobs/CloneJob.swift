internal import CoveyModel
internal import CoveyRepositories
internal import Logging

/// Copies another VM's disk for a clone.
struct CloneJob: MachineJob {
    let vm: MachineContext
    let cloner: DiskCloner
    let operations: OperationsHook
    let task = JobTask()

    func start(_ machine: VirtualMachine) throws {
        guard !isRunning, let source = machine.spec.source else { return }
        try vm.faults.reach("clone.begun")
        launch { [cloner, id = vm.id] in
            try await cloner.copyDisk(of: source, to: id)
            return Done()
        }
    }

    func finish(_ result: Result<Done, CoveyError>) async throws {
        if case .failure(let error) = result {
            vm.logger.error("cannot copy the disk", metadata: ["error": "\(error)"])
            if error.isOutage || error.code == .cancelled { return vm.alarms.wake(after: .seconds(1)) }
            try await operations.failCreation(error)
            return
        }
        try vm.faults.reach("clone.copied")
        let machine = try await vm.store.load()
        try await vm.store.updateStatus { status in
            status.copiedFrom = machine.spec.source?.machine
            status.needsIdentity = true
        }
        try vm.faults.reach("clone.recorded")
    }
}
