package import CoveyModel
package import CoveyStore

extension Store {
    /// Moves a VM's binding to another node and changes nothing else, so that only the fence can stop the old node.
    package func rebind(_ machine: MachineID, from old: NodeID, to new: NodeID) async throws {
        guard let binding = try await get("node/\(old)/vm/\(machine)") else {
            throw ExpectationFailure(description: "vm \(machine) is not bound to node \(old)")
        }
        _ = try await transact(
            Transaction(success: [.delete(binding.key), .put("node/\(new)/vm/\(machine)", binding.value)]))
    }
}
