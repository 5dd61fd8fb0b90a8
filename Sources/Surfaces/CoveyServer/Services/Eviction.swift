internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Has a service replace a replica whose node is being emptied. The replica leaves once its successor is ready.
struct Eviction: Sendable {
    /// It polls, since the wait depends on the records of several VMs and of the node.
    private static let pause = Duration.milliseconds(200)

    let context: ServiceContext
    private var repositories: Repositories { context.repositories }

    /// Returns the node that the successor is expected on. Errors: ``ErrorCode/exhausted`` if it would not fit.
    @discardableResult
    func request(_ machine: VirtualMachine) async throws -> NodeID {
        let target = try await MoveTargets(repositories, from: context.settings.node).migration(of: machine, to: nil)
        let siblings = try await replicas(beside: machine)
        let hasExtra = Set(siblings.map(\.spec.service?.slot)).count < siblings.count
        if !hasExtra {
            try await repositories.tenants.checkRoom(
                for: [machine.spec], replacing: [], in: Tenant(machine.metadata.tenant))
        }
        try await mark(machine, evicted: true)
        return target
    }

    /// Waits until a replica is gone. Returns the node of its successor, if it has one.
    func wait(for machine: VirtualMachine) async throws -> NodeID? {
        guard let id = machine.spec.service?.id,
            let service = try await ifFound({ try await repositories.services.get(id) })
        else { return nil }
        do {
            // Another replica's replacement may come first.
            try await withDeadline(service.spec.replacementLimit * 2, "replacing vm \(machine.metadata.name)") {
                try await poll(machine)
            }
        } catch let error as CoveyError {
            try await mark(machine, evicted: false)
            throw error
        }
        return try await successorNode(of: machine)
    }

    func successorNode(of machine: VirtualMachine) async throws -> NodeID? {
        try await replicas(beside: machine).first {
            $0.spec.service?.slot == machine.spec.service?.slot && $0.status.node != machine.status.node
        }?.status.node
    }

    private func poll(_ machine: VirtualMachine) async throws {
        let node = try machine.boundNode()
        while let current = try await ifFound({ try await repositories.machines.get(machine.metadata.id) }),
            current.status.node == node
        {
            if current.spec.deleting, try await !context.silent(among: [node]).isEmpty { return }
            if current.spec.service?.departure == nil, try await repositories.nodes.get(node).closure == nil {
                throw CoveyError(.cancelled, "the node was uncordoned")
            }
            try await Task.sleep(for: Self.pause)
        }
    }

    private func replicas(beside machine: VirtualMachine) async throws -> [VirtualMachine] {
        guard let id = machine.spec.service?.id else { return [] }
        return try await repositories.serviceReplicas.list(of: id)
    }

    private func mark(_ machine: VirtualMachine, evicted: Bool) async throws {
        _ = try await ifFound {
            // The write also wakes the service if an earlier drain has left the mark.
            try await repositories.machines.updateSpec(machine.metadata.id) { $0.service?.evicted = false }
        }
        guard evicted else { return }
        _ = try await ifFound {
            try await repositories.machines.updateSpec(machine.metadata.id) { $0.service?.evicted = true }
        }
    }
}
