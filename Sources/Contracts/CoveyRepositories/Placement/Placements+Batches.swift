package import CoveyModel

/// The queued VMs and their operations as they were read, from which several are bound in one transaction.
package struct PlacementQueue: Sendable {
    /// The VMs that have no node, or wait for capacity on theirs.
    package let machines: Listing<VirtualMachine>
    /// The unfinished operations of all VMs without a node, and of those that were deleted without one.
    package let operations: [Operation]
    fileprivate let loaded: [MachineID: Loaded<VirtualMachine>]
    fileprivate let loadedOperations: [String: [Loaded<Operation>]]

    /// Splits one node's VMs into groups for ``Placements/bind(together:of:to:)``, in their order.
    ///
    /// - Parameter limitedTenants: Those with a limit of VMs on each node, which is checked for one VM at a time.
    package func batches(of machines: [VirtualMachine], limitedTenants: Set<String>) -> [[VirtualMachine]] {
        var batches: [[VirtualMachine]] = []
        var isOpen = false
        for machine in machines {
            let joins = isPlain(machine) && !limitedTenants.contains(machine.metadata.tenant)
            if joins, isOpen, let last = batches.last, last.count < Placements.largestBatch,
                last.first?.metadata.tenant == machine.metadata.tenant
            {
                batches[batches.count - 1].append(machine)
            } else {
                batches.append([machine])
            }
            isOpen = joins
        }
        return batches
    }

    /// Whether its binding needs no reads of its own, and few writes.
    private func isPlain(_ machine: VirtualMachine) -> Bool {
        let spec = machine.spec
        return machine.status.node == nil && machine.status.trace == nil && spec.ports.isEmpty && spec.files.isEmpty
            && spec.placement?.spread.contains(where: \.required) != true
            && loadedOperations["\(machine.metadata.id)", default: []].count <= 1
    }
}

extension Placements {
    /// Each takes nine of a transaction's 128 operations.
    static let largestBatch = 12

    /// Reads the queue for one scheduling pass.
    package func readQueue() async throws -> PlacementQueue {
        let (entries, revision) = try await core.store.list(KeySpace.pendingMachines)
        let (found, setAside) = try await table.load(indexed: entries)
        // After the VMs: a later operation has also changed its VM, which a binding compares.
        let operations = try await Operations(core).indexed(KeySpace.operations(nil)).operations
        return PlacementQueue(
            machines: Listing(items: found.map(\.resource), setAside: setAside, revision: revision),
            operations: operations.map(\.resource),
            loaded: Dictionary(found.map { ($0.record.id, $0) }) { first, _ in first },
            loadedOperations: Dictionary(grouping: operations, by: \.record.spec.targetID))
    }

    /// Binds all VMs of a batch, or none. After false or an error, each is to be bound by itself.
    package func bind(together machines: [VirtualMachine], of queue: PlacementQueue, to node: NodeID) async throws
        -> Bool
    {
        let entries = try await core.store.get(all: Reservations.Ledger.keys(node)).entries
        guard let ledger = try reservations.ledger(entries[...]), !ledger.node.spec.cordoned else { return false }
        let wanted = machines.map { Reservation($0, isRunning: $0.spec.wanted != .stopped) }
        var draft = Draft()
        draft.expect(ledger.record)
        try await reservations.add(wanted, on: node, ledger: ledger, &draft)
        for machine in machines {
            let id = machine.metadata.id
            guard var loaded = queue.loaded[id] else { return false }
            draft.expect(loaded.specEntry)
            draft.compares.append(.exists(KeySpace.pending(id)))
            try Machines(core).addBinding(of: machine.metadata, to: node, &draft)
            loaded.record.uidSlot = try await Machines(core).takeSlot(on: node, for: id, isRetry: false, &draft)
            try assign(&loaded, with: queue.loadedOperations["\(id)"] ?? [], to: node, &draft)
            var status = loaded.status
            status.conditions.clear(.scheduled)
            status.node = node
            draft.delete(KeySpace.pending(id))
            try await table.replace(loaded, status: status, &draft)
        }
        return try await core.store.transact(draft.transaction).succeeded
    }
}
