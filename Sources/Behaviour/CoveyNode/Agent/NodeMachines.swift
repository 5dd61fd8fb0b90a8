internal import CoveyModel
internal import CoveyRepositories

/// A node's access to VM records. It can write only through a ``MachineWriter``.
struct NodeMachines: Sendable {
    private let machines: Machines
    private let node: NodeID

    init(_ machines: Machines, on node: NodeID) {
        self.machines = machines
        self.node = node
    }

    /// A VM of any node. Errors: ``ErrorCode/notFound``.
    func get(_ id: MachineID) async throws -> VirtualMachine { try await machines.get(id) }

    /// The VMs that are bound to this node.
    func list() async throws -> [VirtualMachine] { try await machines.list(node: node).items }

    func writer(_ id: MachineID) -> MachineWriter { machines.writer(for: id, on: node) }
}
