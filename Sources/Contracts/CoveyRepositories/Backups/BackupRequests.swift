package import CoveyModel

/// The operations that back up VMs.
///
/// Their target id is the backup's, so they stay with the node that has the copied disks when the VM moves.
package struct BackupRequests: Sendable {
    fileprivate let core: RepositoryCore

    /// Asks a VM's node for a backup. Errors: ``ErrorCode/conflict`` if the VM has nothing to back up.
    package func create(_ request: BackupRequest, requestID: String) async throws -> Operation {
        try Request.check(requestID)
        let table = Machines(core).table
        let digest = RecordCoding.digest([Array("back up".utf8), try RecordCoding.encode(request)])
        return try await core.settle("requesting a backup of vm \(request.machine)") {
            let machine = try await table.load(request.machine).resource
            let tenant = machine.metadata.tenant
            let earlier = try await core.store.get(KeySpace.request(tenant, requestID))
            if let operation = try await table.firstResult(earlier, requestID: requestID, digest: digest)?.operation {
                return operation
            }
            try machine.checkBackup()
            guard let node = machine.status.node else {
                throw CoveyError(.conflict, "vm \(machine.metadata.name) is on no node", remedy: "see covey vm explain")
            }
            var operation = table.operation(
                .backUpMachine, on: machine.metadata, generation: machine.metadata.generation, requestID: requestID,
                node: node)
            operation.spec.targetID = "\(core.ids.next(Backup.self))"
            operation.spec.backup = request
            var draft = Draft()
            try table.add(
                Request(id: requestID, digest: digest, operation: operation), target: request.machine, tenant: tenant,
                to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? operation.at(result.revision) : nil
        }
    }

    /// Gives an unfinished backup to the node that its VM has moved to.
    package func reassign(_ id: OperationID, to node: NodeID) async throws {
        let operations = Operations(core)
        try await core.settle("reassigning operation \(id)") { () async throws -> Void? in
            let loaded = try await operations.table.load(id)
            if loaded.status.state.isFinal { return () }
            var draft = Draft()
            try operations.move(loaded, to: node, &draft)
            try await operations.table.replace(loaded, status: OperationStatus(), &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Makes the next backup due if a VM's status names one that its store lacks. Returns whether it does.
    ///
    /// - Parameters:
    ///   - machine: As it was before the store was listed.
    ///   - backups: The complete backups of its schedule's store.
    @discardableResult
    package func compare(_ machine: VirtualMachine, with backups: [Backup]) async throws -> Bool {
        guard !machine.isBackupStatusTrue(of: backups) else { return false }
        try await record(for: machine.metadata.id) { [claimed = machine.status.backup?.scheduledAt] status in
            if status?.scheduledAt == claimed { status?.forgetLastBackup() }
        }
        return true
    }

    /// The same for a stack.
    package func compare(_ stack: StackRecord, with backups: [Backup]) async throws {
        guard let claimed = stack.status.backup.scheduledAt,
            !backups.contains(where: {
                $0.isOfWholeStack && $0.stack?.series == stack.spec.series && $0.takenAt >= claimed
            })
        else { return }
        try await Stacks(core: core).change(try Tenant(stack.metadata.tenant), stack.metadata.name) { record in
            if record.status.backup.scheduledAt == claimed { record.status.backup.forgetLastBackup() }
        }
    }

    /// Marks a volume's writes as unsaved if its store lacks the last backup of the VM that gave it up.
    package func compare(_ volume: Volume, with backups: [Backup]) async throws {
        guard let claimed = volume.status.backups?.status?.scheduledAt,
            !backups.contains(where: { $0.takenAt >= claimed && $0.volumeIDs.contains(volume.metadata.id) })
        else { return }
        _ = try await ifFound {
            try await Volumes(core).updateStatus(volume.metadata.id) { [now = core.now()] status in
                guard var kept = status.backups, kept.status?.scheduledAt == claimed else { return }
                kept.status = nil
                kept.unsavedSince = kept.unsavedSince ?? now
                status.backups = kept
            }
        }
    }

    /// Changes a VM's backup status and its condition, on whichever node it is now. A deleted VM is no error.
    package func record(for id: MachineID, _ change: @Sendable (inout BackupStatus?) -> Void = { _ in }) async throws {
        let machines = Machines(core)
        _ = try await ifFound {
            let known = try await machines.get(id)
            try await machines.updateStatus(id) { status in
                change(&status.backup)
                var machine = known
                machine.status = status
                guard let condition = machine.backupCondition(at: core.now()) else {
                    return status.conditions.clear(.backedUp)
                }
                status.conditions.set(condition)
            }
        }
    }
}

extension Repositories { package var backupRequests: BackupRequests { BackupRequests(core: core) } }
