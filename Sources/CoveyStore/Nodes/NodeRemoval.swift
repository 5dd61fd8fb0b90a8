package import CoveyModel

/// Takes a node out of the store. It refuses while anything that a user has not deleted would be lost.
package struct NodeRemoval: Sendable {
    private let repositories: Repositories
    private let node: Node
    private let isLost: Bool
    private var id: NodeID { node.metadata.id }
    private var core: RepositoryCore { repositories.nodes.core }

    /// Prepares the removal of a node.
    ///
    /// - Parameter isLost: Whether its host is gone, so that all it holds counts as deleted unless it is protected.
    package init(_ node: Node, from repositories: Repositories, isLost: Bool = false) {
        self.isLost = isLost
        self.node = node
        self.repositories = repositories
    }

    /// Errors: ``ErrorCode/conflict`` naming what is still on the node.
    ///
    /// - Parameter isSilent: Whether it can no longer finish deletions, which then count as done.
    package func check(isSilent: Bool) async throws {
        let held = try await contents().filter { !isSilent || !$0.isDeleting }.map(\.name)
        guard !held.isEmpty else { return }
        let more = held.count > 5 ? " and \(held.count - 5) more" : ""
        throw CoveyError(
            .conflict, "node \(node.metadata.name) still has \(held.prefix(5).joined(separator: ", "))\(more)",
            remedy: isLost
                ? "remove the protection first: covey vm protect --off NAME"
                : "move them with covey node drain, or delete them; if the host is off for good, add --force",
            resource: ResourceReference("node", node.metadata.name))
    }

    /// Removes the node after ``check(isSilent:)``; it can be repeated after a failure.
    package func perform() async throws {
        // From here on its daemon cannot write for a VM.
        try await repositories.nodes.raiseEpoch(of: id)
        for run in try await repositories.runs.list(id).items {
            try await repositories.runs.finish(id, run.machine, generation: run.generation)
        }
        for item in try await contents() where item.isDeleting { try await item.remove() }
        try await disownArtifacts()
        let gone = CoveyError(.unavailable, "node \(node.metadata.name) has been removed", retryable: false)
        for operation in try await repositories.operations.indexed(KeySpace.operations(id)).operations {
            let succeeds = [.deleteMachine, .deleteVolume, .deleteSnapshot].contains(operation.record.spec.kind)
            try await repositories.operations.updateStatus(operation.record.id) { status in
                (status.state, status.error) = succeeds ? (.succeeded, nil) : (.failed, gone)
            }
        }
        try await core.settle("removing node \(node.metadata.name)") { () async throws -> Void? in
            try await check(isSilent: false)
            var draft = Draft()
            draft.compares.append(.prefixEmpty(KeySpace.bindings(id)))
            try await repositories.trust.revoke(id, &draft)
            let own = try await core.store.list(KeySpace.ofNode(id)).entries.map(\.key).prefix(100)
            let keys = [
                KeySpace.node(id), KeySpace.nodeName(node.metadata.name), KeySpace.presence(id), KeySpace.fenced(id),
            ]
            for key in keys + own { draft.delete(key) }
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    private struct Item {
        let name: String
        let isDeleting: Bool
        let remove: () async throws -> Void
    }

    private func contents() async throws -> [Item] {
        let (machines, volumes, snapshots) = (repositories.machines, repositories.volumes, repositories.snapshots)
        let bound = try await machines.list(node: id)
        var items = bound.setAside.map { Item(name: "the unreadable record \($0.key)", isDeleting: false) {} }
        items += bound.items.map { machine in
            Item(
                name: "vm \(machine.metadata.name)",
                isDeleting: machine.spec.deleting || isLost && !machine.spec.protected
            ) {
                try await machines.remove(machine.metadata.id)
            }
        }
        items += try await volumes.list().items.filter { $0.status.node == id }.map { volume in
            Item(name: "volume \(volume.metadata.name)", isDeleting: volume.spec.deleting || isLost) {
                try await volumes.remove(volume.metadata.id)
            }
        }
        items += try await snapshots.list().items.filter { $0.status.node == id }.map { snapshot in
            Item(name: "snapshot \(snapshot.metadata.name)", isDeleting: snapshot.spec.deleting || isLost) {
                try await snapshots.remove(snapshot.metadata.id)
            }
        }
        return items
    }

    /// A node that has a copy of an image or kernel without an owner takes it over.
    private func disownArtifacts() async throws {
        for image in try await repositories.images.list().items where image.status.node == id {
            try await repositories.images.updateStatus(image.metadata.id) { $0.node = nil }
        }
        for kernel in try await repositories.kernels.list().items where kernel.status.node == id {
            try await repositories.kernels.updateStatus(kernel.metadata.id) { $0.node = nil }
        }
    }
}
