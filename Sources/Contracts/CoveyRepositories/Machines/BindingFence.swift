package import CoveyModel

/// The VM exists, but is not bound to the node that tried to read or write it.
///
/// It is not a ``CoveyError``, so that code which tolerates conflicts or retries outages cannot swallow it.
package struct MachineRebound: Error, Hashable, CustomStringConvertible {
    package let machine: MachineID
    package let node: NodeID

    package var description: String { "vm \(machine) is no longer bound to node \(node)" }
}

/// Lets a transaction write only at the node's epoch, and while a VM is bound to the node or after it has been deleted.
struct BindingFence: Sendable {
    let store: any Store
    let machine: MachineID
    let node: NodeID
    /// Nil if this process has not registered the node.
    let epoch: Compare?

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        guard !transaction.failure.contains(where: \.writes) else {
            throw CoveyError(.invalid, "a fenced transaction must not write in its failure branch")
        }
        // A node finishes the operations of a VM after it has removed the record, and with it the binding.
        for owner in [Compare.exists(KeySpace.binding(node, machine)), .absent(KeySpace.owner(machine))] {
            let fences = [owner, epoch].compactMap(\.self)
            var fenced = transaction
            fenced.compares += fences
            fenced.failure += fences.map { .get($0.key) }
            var result = try await store.transact(fenced)
            if result.succeeded { return result }
            let holds = zip(fences, result.results.suffix(fences.count)).allSatisfy { fence, answer in
                if case .got(let entry) = answer { fence.holds(for: entry) } else { false }
            }
            result.results.removeLast(fences.count)
            if holds { return result }
        }
        throw MachineRebound(machine: machine, node: node)
    }
}
