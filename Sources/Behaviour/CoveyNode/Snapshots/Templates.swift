internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// The temporary memory, device state and disk that the copies of a fork start from.
final class Templates: Sendable {
    /// Templates that hold a snapshot's files while it is exported.
    let exports = Turns<TemplateID>()
    private let node: NodeContext
    private let memories: any MemoryKeeper
    private let layers: DiskLayers

    init(_ node: NodeContext, memories: any MemoryKeeper, layers: DiskLayers) {
        self.node = node
        self.memories = memories
        self.layers = layers
    }

    func directory(_ template: TemplateID) -> KeptMemory {
        KeptMemory(folder: node.layout.template(template), isDurable: false)
    }

    func keep(_ memory: SharedDescriptor, as template: TemplateID) async throws {
        try await memories.keep(memory, as: template)
    }

    /// Errors: ``ErrorCode/notFound``.
    func memory(of template: TemplateID) async throws -> SharedDescriptor {
        if let memory = try await memories.memory(of: template) { return memory }
        throw CoveyError(.notFound, "the memory to restore was lost when the host rebooted")
    }

    /// Removes a template; VMs that started from it keep running. Idempotent.
    func remove(_ template: TemplateID) async throws {
        try await memories.drop(template)
        try await node.pool.run { try self.directory(template).remove() }
        try await node.gate.discard(.disk(node.layout.templateDisk(template)), because: .temporary)
    }

    /// Removes the templates that a killed daemon left and none of these VMs needs.
    func sweep(keepingFor machines: [VirtualMachine]) async throws {
        let needed = machines.compactMap(\.status.forking) + machines.compactMap(\.status.suspended?.template)
        let onDisk = try await node.pool.run { [node] in try listStems(node.layout.templates) }
        let present = Set(try await memories.templates()).union(onDisk.compactMap { TemplateID($0) })
        for template in present.subtracting(needed).sorted() where !exports.isTaken(template) {
            try await remove(template)
        }
        try await layers.collect()
    }
}
