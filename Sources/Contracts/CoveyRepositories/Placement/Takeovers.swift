package import CoveyModel

/// What the target of a live migration writes.
///
/// One transaction gives it the VM. That is impossible once the source has stored the request's failure, or the target
/// has abandoned its run, so each of them knows after such a write that only the source may continue.
package struct Takeovers: Sendable {
    /// A live migration that a node has begun to receive.
    package struct Takeover: Sendable {
        /// The VM when it began.
        package let machine: VirtualMachine
        /// The run on the target.
        package let run: Run
        /// That run's uid slot.
        package let slot: Int
        fileprivate let request: MigrationRequest
        fileprivate let volumes: [Metadata<Volume>]
    }

    /// The transaction that completes a takeover unless something has changed since it was prepared.
    package struct Prepared: Sendable { fileprivate let transaction: Transaction }

    let core: RepositoryCore
    private var table: ResourceTable<VirtualMachine> { ResourceTable(core: core) }
    private var moves: Moves { Moves(core: core) }

    /// Stores the intent of a run on the target. Errors: ``ErrorCode/conflict`` unless the migration is pending.
    package func begin(_ id: MachineID, request: String, from source: NodeID, on node: NodeID) async throws -> Takeover
    {
        var attempted: [Takeover] = []
        return try await core.settle("receiving vm \(id)") { () async throws -> Takeover? in
            let machine = try await table.load(id).resource
            guard let pending = machine.pendingMigration, pending.id == request, pending.target == node,
                machine.status.node == source
            else { throw CoveyError(.conflict, "the migration of vm \(machine.metadata.name) has ended") }
            if let entry = try await core.store.list(KeySpace.runs(node, id)).entries.first {
                let stored = try Run.format.decode(entry.value)
                if let first = attempted.first(where: { $0.run == stored }) { return first }
                throw Runs.unfinished(machine.metadata.name, stored)
            }
            var draft = Draft()
            let slot = try await Machines(core).takeSlot(on: node, for: id, isRetry: true, &draft)
            let run = Run(
                machine: id, generation: machine.status.runGeneration + 1, state: .launching, startedAt: core.now(),
                incomingSlot: slot)
            draft.create(KeySpace.run(node, id, run.generation), try Run.format.encode(run))
            let volumes = try await moves.volumes(of: machine).map(\.metadata)
            attempted.append(Takeover(machine: machine, run: run, slot: slot, request: pending, volumes: volumes))
            return try await core.store.transact(draft.transaction).succeeded ? attempted.last : nil
        }
    }

    /// Reads all that ``complete(_:prepared:change:)`` needs, so that it need not while the VM is paused.
    ///
    /// - Parameter change: Adds the new VMM to the status.
    /// - Throws: ``ErrorCode/conflict`` if the VM has changed; ``ErrorCode/exhausted`` if the target has no room.
    package func prepare(_ takeover: Takeover, change: (inout MachineStatus) -> Void) async throws -> Prepared {
        let (before, target) = (takeover.machine, takeover.request.target)
        var loaded = try await table.load(before.metadata.id)
        let (machine, id) = (loaded.resource, before.metadata.id)
        let attached = try await moves.movableVolumes(of: machine)
        guard machine.pendingMigration == takeover.request, machine.continues(before),
            attached.map(\.resource.metadata) == takeover.volumes
        else {
            throw CoveyError(
                .conflict, "vm \(machine.metadata.name) or a volume changed while it was copied", remedy: "try again")
        }
        var (status, draft, run) = (loaded.status, Draft(), takeover.run)
        let key = KeySpace.run(target, id, run.generation)
        draft.compares += [.value(key, try Run.format.encode(run))] + [core.epochs.compare(target)].compactMap(\.self)
        (run.state, run.incomingSlot) = (.running, nil)
        draft.put(key, try Run.format.encode(run))
        try await moves.finishRuns(of: id, on: try machine.boundNode(), &draft)
        (status.migrated, status.runGeneration) = (MigrationOutcome(takeover.request), run.generation)
        status.conditions.clear(.fenced)
        change(&status)
        let (from, to) = try await moves.rebind(
            &loaded, &status, attached, to: target, for: .migration, incoming: takeover.run, &draft)
        // The other nodes redirect its traffic at once.
        draft.operations.removeAll { $0 == .delete(KeySpace.endpoint(id)) }
        draft.put(KeySpace.endpoint(id), try Endpoint.format.encode(Endpoint(machine, on: target)))
        try await table.tell([Happening(.migrated, "migrated live from node \(from) to node \(to)")], loaded, &draft)
        return Prepared(transaction: draft.transaction)
    }

    /// Binds the VM to the target. After an error only ``abandon(_:on:)`` can tell whether that has happened.
    package func complete(_ takeover: Takeover, prepared: Prepared?, change: (inout MachineStatus) -> Void) async throws
    {
        var early = prepared
        try await core.settle("taking over vm \(takeover.machine.metadata.name)") { () async throws -> Void? in
            defer { early = nil }
            if early == nil {
                let stored = try await stored(takeover.run, on: takeover.request.target)
                if let stored, stored.run.incomingSlot == nil { return () }
                guard stored?.run == takeover.run else { throw CoveyError(.conflict, "the migration was abandoned") }
                early = try await prepare(takeover, change: change)
            }
            guard let early else { return nil }
            return try await core.store.transact(early.transaction).succeeded ? () : nil
        }
    }

    /// Ends an incoming run, unless it has got the VM. Returns whether it is to be removed.
    package func abandon(_ run: Run, on node: NodeID) async throws -> Bool {
        try await core.settle("abandoning the migration of vm \(run.machine)") { () async throws -> Bool? in
            guard case (let entry, var run)? = try await stored(run, on: node), run.incomingSlot != nil else {
                return false
            }
            if run.state == .finished { return true }
            (run.state, run.finishedAt) = (.finished, core.now())
            var draft = Draft()
            draft.replace(entry, try Run.format.encode(run, over: entry.value))
            return try await core.store.transact(draft.transaction).succeeded ? true : nil
        }
    }

    private func stored(_ run: Run, on node: NodeID) async throws -> (entry: StoreEntry, run: Run)? {
        try await core.store.get(KeySpace.run(node, run.machine, run.generation)).map {
            ($0, try Run.format.decode($0.value))
        }
    }
}

extension VirtualMachine {
    /// Whether it still has the spec, the run and the devices that it had.
    package func continues(_ before: VirtualMachine) -> Bool {
        spec == before.spec && status.phase == .running && status.runGeneration == before.status.runGeneration
            && status.shape == before.status.shape && status.volumes == before.status.volumes
    }
}
