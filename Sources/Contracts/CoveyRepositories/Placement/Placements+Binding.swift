package import CoveyModel

/// What the placement controller writes. A call that returns false found the VM changed since it was read, and wrote nothing.
extension Placements {
    /// The most unfinished operations that move with a VM, which keeps the transaction within its limit.
    package static let movableOperations = 8

    /// Reserves capacity for a queued VM, and binds it if it has no node yet.
    ///
    /// - Parameter trace: The new ``MachineStatus/trace``.
    /// - Throws: ``ErrorCode/exhausted`` if the node has no room; ``ErrorCode/conflict`` if it is cordoned or a port is taken.
    package func bind(_ machine: VirtualMachine, to node: NodeID, trace: String? = nil) async throws -> Bool {
        var isRetry = false
        return try await write(machine, on: node, "binding") { loaded, standing, draft in
            guard standing.isQueued, loaded.record.node == nil || loaded.record.node == node else { return false }
            var status = loaded.status
            status.conditions.clear(.scheduled)
            status.trace = trace ?? status.trace
            if loaded.record.node == nil {
                guard let ledger = standing.ledger, !ledger.node.spec.cordoned else {
                    throw CoveyError(.conflict, "node \(node) is cordoned or has been removed")
                }
                draft.expect(ledger.record)
                try await Machines(core).occupy(node, with: loaded.resource, ledger: ledger, &draft)
                loaded.record.uidSlot = try await Machines(core).takeSlot(
                    on: node, for: loaded.record.id, isRetry: isRetry, &draft)
                isRetry = true
                status.node = node
                try await assign(&loaded, to: node, &draft)
            } else {
                try await reservations.add(
                    Reservation(loaded.resource, isRunning: true), replacing: standing.held, on: node,
                    ledger: standing.ledger, &draft)
                try table.wake(loaded, &draft)
            }
            draft.delete(KeySpace.pending(loaded.record.id))
            try await table.replace(loaded, status: status, &draft)
            return true
        }
    }

    /// Returns a VM to the queue. False if its node has begun to prepare it, if it is a copy of something on that node,
    /// or if it can fail over.
    package func unbind(_ machine: VirtualMachine) async throws -> Bool {
        guard let node = machine.status.node else { return false }
        return try await write(machine, on: node, "unbinding") { loaded, _, draft in
            var status = loaded.status
            let spec = loaded.record.spec
            guard status.phase == .pending, status.runGeneration == 0, spec.source == nil, spec.origin == nil,
                spec.fork == nil, loaded.resource.replica == nil
            else { return false }
            try await Machines(core).unbind(loaded, from: node, &draft)
            loaded.record.uidSlot = nil
            try await assign(&loaded, to: nil, &draft)
            try table.wake(loaded, &draft)
            status.node = nil
            try await table.replace(loaded, status: status, &draft)
            return true
        }
    }

    /// Marks a running VM as preempted. Its node then stops it and queues it.
    package func evict(_ id: MachineID, on node: NodeID) async throws -> Bool {
        try await write(try await table.load(id).resource, on: node, "preempting") { loaded, standing, draft in
            guard var held = standing.held, held.isRunning, !held.isEvicted else { return false }
            held.isEvicted = true
            try reservations.put(held, on: node, &draft)
            var status = loaded.status
            status.conditions.set(
                Condition(
                    type: .scheduled, state: .no, reason: Condition.preempted,
                    message: "it is being stopped for a VM of higher priority", since: core.now()))
            try await table.replace(loaded, status: status, &draft)
            try table.wake(loaded, &draft)
            return true
        }
    }

    /// Stores why a queued VM has to wait. One without a node is `pending` or `stopped`, as its spec asks.
    package func postpone(_ machine: VirtualMachine, reason: String, _ message: String) async throws {
        let (spec, now) = (machine.spec, core.now())
        var status = machine.status
        if status.node == nil { status.phase = spec.wanted == .stopped ? .stopped : .pending }
        status.conditions.set(
            Condition(type: .scheduled, state: .no, reason: reason, message: message, since: now))
        guard status != machine.status else { return }
        try await core.settle("postponing vm \(machine.metadata.name)") { () async throws -> Void? in
            let loaded = try await table.load(machine.metadata.id)
            guard loaded.resource == machine else { return () }
            var draft = Draft()
            draft.expect(loaded.specEntry)
            try await table.replace(loaded, status: status, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Adds the change of a VM's node to its spec record and to its unfinished operations.
    func assign(_ loaded: inout Loaded<VirtualMachine>, to node: NodeID?, _ draft: inout Draft) async throws {
        let unfinished = try await Operations(core).indexed(
            KeySpace.operations(loaded.record.node, target: "\(loaded.record.id)"))
        try assign(&loaded, with: unfinished.operations, to: node, &draft)
    }

    func assign(
        _ loaded: inout Loaded<VirtualMachine>, with unfinished: [Loaded<Operation>], to node: NodeID?,
        _ draft: inout Draft
    ) throws {
        guard unfinished.count <= Self.movableOperations else {
            throw CoveyError(.conflict, "vm \(loaded.record.name) has too many unfinished operations", retryable: true)
        }
        for operation in unfinished { try Operations(core).move(operation, to: node, &draft) }
        loaded.record.node = node
        draft.put(
            loaded.specEntry.key, try VirtualMachine.specFormat.encode(loaded.record, over: loaded.specEntry.value))
    }

    private func write(
        _ machine: VirtualMachine, on node: NodeID, _ what: String,
        _ body: (inout Loaded<VirtualMachine>, Reservations.Standing, inout Draft) async throws -> Bool
    ) async throws -> Bool {
        try await core.settle("\(what) vm \(machine.metadata.name)") { () async throws -> Bool? in
            let standing = try await reservations.load(machine.metadata.id, on: node)
            var (loaded, draft) = (standing.loaded, standing.draft)
            guard loaded.specEntry.modRevision.number == machine.metadata.revision,
                try await body(&loaded, standing, &draft)
            else { return false }
            return try await core.store.transact(draft.transaction).succeeded ? true : nil
        }
    }
}
