package import CoveyModel

/// The operations that back up stacks.
extension Stacks {
    /// Asks for a backup. The node with most of the stack's VMs leads it.
    ///
    /// - Parameter local: The caller's node, which is present even if the store has no heartbeats.
    /// - Throws: ``ErrorCode/conflict`` while another backup or a restore of the stack is unfinished.
    package func requestBackup(
        of members: StackMembers, in tenant: Tenant, store: String, scheduled: Bool, from local: NodeID,
        requestID: String
    ) async throws -> Operation {
        try Request.check(requestID)
        let name = members.name
        let digest = RecordCoding.digest(["back up stack", name, store].map { Array($0.utf8) })
        let present = try await Nodes(core: core).present().union([local])
        let nodes = (members.machines + members.replicas).compactMap(\.status.node).filter(present.contains).sorted()
        let leader = nodes.max { a, b in nodes.count { $0 == a } < nodes.count { $0 == b } } ?? local
        var result: Operation?
        try await change(tenant, name) { record, draft in
            let earlier = try await core.store.get(KeySpace.request("\(tenant)", requestID))
            result = try await table.firstResult(earlier, requestID: requestID, digest: digest)?.operation
            guard result == nil else { return }
            guard record.spec.restore == nil else {
                throw CoveyError(
                    .conflict, "the restore of stack \(name) is unfinished",
                    remedy: "repeat it, or give it up by setting a schedule: covey backup schedule --stack \(name)")
            }
            if let running = try await runningBackup(of: record, from: local) {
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
            try table.add(
                Request(id: requestID, digest: digest, operation: operation), target: record.metadata.id,
                tenant: "\(tenant)", to: &draft)
            record.status.operation = operation.metadata.id
            result = operation
        }
        guard let result else { throw CoveyError(.internalError, "the backup of stack \(name) has no operation") }
        return result
    }

    /// The unfinished backup of a stack. One whose leader is silent is ended.
    package func runningBackup(of record: StackRecord, from local: NodeID) async throws -> Operation? {
        let operations = Operations(core)
        guard let id = record.status.operation, let operation = try await ifFound({ try await operations.get(id) }),
            !operation.status.state.isFinal, let node = operation.spec.node
        else { return nil }
        if try await Nodes(core: core).present().union([local]).contains(node) { return operation }
        try await operations.finish(
            id, .failed, CoveyError(.failure, "the node that led the backup sends no heartbeats"))
        return nil
    }

    /// Gives a node its share of a backup, as an operation with this id.
    package func requestShare(_ share: StackBackupRequest.Share, of lead: Operation, id: OperationID, on node: NodeID)
        async throws
    {
        var operation = lead
        operation.metadata = Metadata(id: id, name: "\(id)", tenant: lead.metadata.tenant, createdAt: core.now())
        operation.spec.targetID = "\(id)"
        operation.spec.requestID = "share-\(id)"
        operation.spec.node = node
        operation.spec.stackBackup?.share = share
        operation.status = OperationStatus()
        var draft = Draft()
        try Operations(core).table.add(operation, node: node, uidSlot: nil, to: &draft)
        draft.put(KeySpace.operation(operation.spec, id), Array(operation.metadata.tenant.utf8))
        // It fails only if an earlier attempt has created it.
        _ = try await core.settle("requesting a backup on node \(node)") {
            try await core.store.transact(draft.transaction)
        }
    }
}
