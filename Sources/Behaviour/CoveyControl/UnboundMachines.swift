internal import CoveyModel
internal import CoveyRepositories

/// Does for VMs without a node what a node agent does for the others: it deletes them and finishes their operations.
struct UnboundMachines {
    let repositories: Repositories
    let now: Timestamp

    /// Returns the queued VMs that are still to be scheduled.
    func settle(_ queue: PlacementQueue) async throws -> [MachineID: VirtualMachine] {
        var operations = Dictionary(grouping: queue.operations, by: \.spec.targetID)
        var waiting: [MachineID: VirtualMachine] = [:]
        for machine in queue.machines.items {
            let (id, spec) = (machine.metadata.id, machine.spec)
            guard machine.status.node == nil else {
                if spec.wanted != .stopped, !spec.deleting { waiting[id] = machine }
                continue
            }
            let unfinished = operations.removeValue(forKey: "\(id)") ?? []
            if try await settle(machine, unfinished) { waiting[id] = machine }
        }
        // Left by a controller that stopped between a deletion and its operations.
        for (target, unfinished) in operations.sorted(by: { $0.key < $1.key }) {
            guard let id = MachineID(target), try await ifFound({ try await repositories.machines.get(id) }) == nil
            else { continue }
            for operation in unfinished { try await finish(operation, operation.spec.kind.stateOnceDeleted) }
        }
        return waiting
    }

    /// Returns whether the VM is to be scheduled in this pass. A change of its spec causes another.
    private func settle(_ machine: VirtualMachine, _ operations: [Operation]) async throws -> Bool {
        let (id, spec) = (machine.metadata.id, machine.spec)
        if spec.deleting {
            try await repositories.machines.remove(id)
            for operation in operations { try await finish(operation, operation.spec.kind.stateOnceDeleted) }
            return false
        }
        let cancelled = operations.filter(\.spec.cancelRequested)
        let isDue: @Sendable (MachineSpec) -> Bool = { [now] spec in
            spec.expiresAt.map { now >= $0 } == true && !(spec.isProtected && spec.isDeletedAtExpiry)
        }
        if isDue(spec) {
            _ = try await repositories.machines.updateSpec(id) { if isDue($0) { $0.expire() } }
            return false
        }
        if cancelled.contains(where: { $0.spec.kind == .createMachine }) {
            _ = try await repositories.machines.updateSpec(id) { $0.markDeleted(because: .failedCreation) }
            return false
        }
        if spec.wanted != .stopped,
            cancelled.contains(where: { [.startMachine, .restartMachine].contains($0.spec.kind) })
        {
            _ = try await repositories.machines.updateSpec(id) { $0.wanted = .stopped }
            return false
        }
        // An operation that is newer than the VM's record belongs to the next pass.
        let known = operations.filter { $0.spec.generation <= machine.metadata.generation }
        if spec.wanted == .stopped, machine.status.phase == .stopped {
            for operation in known {
                let succeeds = [.createMachine, .stopMachine, .killMachine].contains(operation.spec.kind)
                try await finish(operation, succeeds ? .succeeded : .cancelled)
            }
        } else {
            let superseded = known.filter { $0.spec.kind != .createMachine }.dropLast(Placements.movableOperations - 1)
            for operation in superseded { try await finish(operation, .cancelled) }
        }
        return true
    }

    private func finish(_ operation: Operation, _ state: OperationState) async throws {
        do {
            try await repositories.operations.updateStatus(operation.metadata.id) { $0.state = state }
        } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
            // It has finished already.
        }
    }
}
