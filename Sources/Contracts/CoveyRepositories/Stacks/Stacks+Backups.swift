package import CoveyModel

/// The operations that back up stacks.
extension Stacks {
    /// Asks for a backup. The node with most of the stack's VMs leads it.
    ///
    /// - Parameter local: The caller's node, which is present even if the store has no heartbeats.
    /// - Throws: ``ErrorCode/conflict`` while another backup or a restore of the stack is unfinished.
    package func requestBackup(
        of members: StackMembers, in tenant: Tenant, store: String, scheduled: Bool, scope: BackupScope? = nil,
        from local: NodeID,
        requestID: String
    ) async throws -> Operation {
        try Request.check(requestID)
        let name = members.name
        let digest = RecordCoding.digest(["back up stack", name, store].map { Array($0.utf8) })
        let leader: NodeID = members.leader(among: try await Nodes(core: core).present().union([local])) ?? local
        var result: Operation?
        try await change(tenant, name) { record, draft in
            let earlier = try await core.store.get(KeySpace.request("\(tenant)", requestID))
            result = try await table.firstResult(earlier, requestID: requestID, digest: digest)?.operation
            guard result == nil else { return }
            try record.requireSettled()
            guard record.spec.restore == nil else {
                throw CoveyError(
                    .conflict, "the restore of stack \(name) is unfinished",
                    remedy: "repeat it, or give it up by setting a schedule: covey backup schedule --stack \(name)")
            }
            if let running = try await unfinishedBackup(of: record) {
                throw CoveyError(
                    .conflict, "stack \(name) is being backed up",
                    remedy: "wait for that: covey operation watch \(running.metadata.id)", retryable: true)
            }
            let id = core.ids.next(Backup.self)
            var operation = table.operation(
                .backUpStack, on: record.metadata, generation: record.metadata.generation, requestID: requestID,
                node: leader)
            operation.spec.targetID = "\(id)"
            operation.spec.stackBackup = StackBackupRequest(
                whole: StackBackupPart(name: name, backup: id, series: record.spec.series, role: .whole), store: store,
                scheduled: scheduled)
            operation.spec.stackBackup?.whole.lineage = record.spec.lineage
            operation.spec.stackBackup?.scope = scope
            try table.add(
                Request(id: requestID, digest: digest, operation: operation), target: record.metadata.id,
                tenant: "\(tenant)", to: &draft)
            record.status.operation = operation.metadata.id
            result = operation
        }
        guard let result else { throw CoveyError(.internalError, "the backup of stack \(name) has no operation") }
        return result
    }

    /// Ends a stack's backup if the node that leads it is silent. Returns whether one is still running.
    package func superviseBackup(of seen: StackRecord, from local: NodeID) async throws -> Bool {
        guard let operation = try await unfinishedBackup(of: seen), let node = operation.spec.node else { return false }
        if try await Nodes(core: core).present().union([local]).contains(node) { return true }
        let id = operation.metadata.id
        let error = CoveyError(.failure, "the node that led the backup sends no heartbeats")
        try await change(Tenant(seen.metadata.tenant), seen.metadata.name) { record in
            if record.status.operation == id { record.status.backup.noteFailure(error, at: core.now()) }
        }
        try await Operations(core).finish(id, .failed, error)
        return false
    }

    package func unfinishedBackup(of record: StackRecord) async throws -> Operation? {
        guard let id = record.status.operation else { return nil }
        let operation = try await ifFound { try await Operations(core).get(id) }
        return operation?.status.state.isFinal == false ? operation : nil
    }

    /// Gives a node its share of a backup, as an operation with this id.
    package func requestShare(
        _ share: StackBackupRequest.Share, of lead: Operation, scope: BackupScope, id: OperationID, on node: NodeID
    )
        async throws
    {
        var operation = lead
        operation.metadata = Metadata(id: id, name: "\(id)", tenant: lead.metadata.tenant, createdAt: core.now())
        operation.spec.targetID = "\(id)"
        operation.spec.requestID = "share-\(id)"
        operation.spec.node = node
        operation.spec.stackBackup?.share = share
        operation.spec.stackBackup?.scope = scope
        operation.status = OperationStatus()
        try await add(operation, on: node)
    }

    /// Records how a drill has ended, unless its stack has been replaced since.
    package func note(_ result: Result<BackupID, CoveyError>, ofDrillOf stack: StackRecord) async throws {
        let tenant: Tenant = try Tenant(stack.metadata.tenant)
        guard try await record(tenant, stack.metadata.name) != nil else { return }
        // The causes may be what a command has printed.
        let plain: Result<BackupID, CoveyError> = result.mapError { CoveyError($0.code, $0.message, remedy: $0.remedy) }
        try await change(tenant, stack.metadata.name) { record in
            guard record.spec.series == stack.spec.series else { return }
            var status: DrillStatus = record.status.drill ?? DrillStatus()
            status.note(plain, at: core.now())
            record.status.drill = status
        }
    }

    /// Lets a stack say that it lacks a VM or a volume that is lost with its node.
    func noteLoss(of item: BackupItem, labels: [String: String], in tenant: String) async throws {
        guard let name = labels.stackName, (try? Names.check(name, kind: "stack")) != nil else { return }
        try await change(Tenant(tenant), name) { record in
            if record.spec.removal == nil { record.status.lost = (record.status.lost + [item]).distinct }
        }
    }

    /// Stores an operation that belongs to no request of a client; idempotent.
    func add(_ operation: Operation, on node: NodeID) async throws {
        var draft = Draft()
        try Operations(core).table.add(operation, node: node, uidSlot: nil, to: &draft)
        draft.put(KeySpace.operation(operation.spec, operation.metadata.id), Array(operation.metadata.tenant.utf8))
        // It fails only if an earlier attempt has created it.
        _ = try await core.settle("requesting an operation on node \(node)") {
            try await core.store.transact(draft.transaction)
        }
    }
}
