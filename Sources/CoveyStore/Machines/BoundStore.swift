package import CoveyModel

/// The VM exists, but is not bound to the node that tried to read or write it.
///
/// It is not a ``CoveyError``, so that code which tolerates conflicts or retries outages cannot swallow it.
package struct MachineRebound: Error, Hashable, CustomStringConvertible {
    package let machine: MachineID
    package let node: NodeID

    package var description: String { "vm \(machine) is no longer bound to node \(node)" }
}

/// A store whose transactions write only while a VM is bound to a node, or after the VM has been deleted.
struct BoundStore: Store {
    let base: any Store
    let machine: MachineID
    let node: NodeID

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        if transaction.isReadOnly { return try await base.transact(transaction) }
        guard !transaction.failure.contains(where: \.writes) else {
            throw CoveyError(.invalid, "a fenced transaction must not write in its failure branch")
        }
        // A node finishes the operations of a VM after it has removed the record, and with it the binding.
        for fence in [Compare.exists(KeySpace.binding(node, machine)), .absent(KeySpace.owner(machine))] {
            var fenced = transaction
            fenced.compares.append(fence)
            fenced.failure.append(.get(fence.key))
            var result = try await base.transact(fenced)
            if result.succeeded { return result }
            if case .got(let entry)? = result.results.popLast(), fence.holds(for: entry) { return result }
        }
        throw MachineRebound(machine: machine, node: node)
    }

    func currentRevision() async throws -> Revision { try await base.currentRevision() }
    func get(_ key: StoreKey) async throws -> StoreEntry? { try await base.get(key) }
    func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws -> RangePage {
        try await base.range(prefix, from: from, limit: limit, at: revision)
    }
    func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        try await base.watch(prefix, from: revision)
    }
    func grantLease(seconds: Int) async throws -> Lease { try await base.grantLease(seconds: seconds) }
    func keepAlive(_ lease: LeaseID) async throws { try await base.keepAlive(lease) }
    func revokeLease(_ lease: LeaseID) async throws { try await base.revokeLease(lease) }
    func compact(_ revision: Revision) async throws { try await base.compact(revision) }
    func run() async throws { try await base.run() }
}
