package import CoveyModel

/// Takes a node out of the store. It refuses while anything that a user has not deleted would be lost.
package struct NodeRemoval: Sendable {
    /// How many things a refusal names.
    private static let listed = 20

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
    /// - Parameters:
    ///   - isSilent: Whether it can no longer finish deletions, which then count as done.
    ///   - ignored: The kinds of data that may stay.
    ///   - spared: The VMs that are about to fail over.
    package func check(
        isSilent: Bool, ignoring ignored: Set<DataKind> = [], sparing spared: Set<MachineID> = []
    ) async throws {
        let (items, unreadable) = try await contents(sparing: spared)
        let held =
            unreadable.map { "the unreadable record \($0.key)" }
            + items.filter { isLastCopy($0) && !ignored.contains($0.kind) && !(isSilent && isGivenUp($0)) }.map(\.text)
        guard !held.isEmpty else { return }
        let more = held.count > Self.listed ? " and \(held.count - Self.listed) more" : ""
        throw CoveyError(
            .conflict,
            "node \(node.metadata.name) still has \(held.prefix(Self.listed).joined(separator: ", "))\(more)",
            remedy: isLost
                ? "remove the protection first: covey vm protect --off NAME, or covey volume protect --off NAME"
                : "move them with covey node drain, or delete them; if the host is off for good, add --force",
            resource: ResourceReference("node", node.metadata.name))
    }

    /// Deletes the VMs of a lost and fenced node that do not fail over. Returns them as ``perform()`` does.
    func releaseMachines(sparing spared: Set<MachineID>) async throws -> [String] {
        for run in try await repositories.runs.list(id).items where !spared.contains(run.machine) {
            try await repositories.runs.finish(id, run.machine, generation: run.generation)
        }
        let items = try await contents(sparing: spared).items.filter { $0.kind == .vm && isGivenUp($0) }
        for item in items { try await release(item) }
        return losses(among: items)
    }

    /// Removes the node after ``check(isSilent:ignoring:sparing:)``; it can be repeated after a failure.
    ///
    /// - Returns: What was lost with it, such as `volume data`.
    @discardableResult
    package func perform() async throws -> [String] {
        // From here on its daemon cannot write for a VM.
        try await repositories.nodes.raiseEpoch(of: id)
        for run in try await repositories.runs.list(id).items {
            try await repositories.runs.finish(id, run.machine, generation: run.generation)
        }
        // The VMs first, since they leave their replicas to their volumes.
        let machines = try await contents().items.filter { $0.kind == .vm }
        for item in machines { try await release(item) }
        let rest = try await contents().items.filter { $0.kind != .vm }
        for item in rest { try await release(item) }
        try await disownFailedArtifacts()
        try await repositories.inventories.publish(artifacts: [], of: id)
        for transfer in try await repositories.transfers.list().items
        where transfer.source == id || transfer.target == id && transfer.state != .arrived {
            try await repositories.transfers.remove(transfer)
        }
        let gone = CoveyError(.unavailable, "node \(node.metadata.name) has been removed", retryable: false)
        for operation in try await repositories.operations.indexed(KeySpace.operations(id)).operations {
            let succeeds = [.deleteMachine, .deleteVolume, .deleteSnapshot, .deleteImage, .deleteKernel].contains(
                operation.record.spec.kind)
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
        return losses(among: machines + rest)
    }

    private func losses(among items: [Inventories.Content]) -> [String] {
        items.filter { !$0.isDeleting }.compactMap { item -> String? in
            let text = item.text + (item.tenant == "\(Tenant.standard)" ? "" : " of tenant \(item.tenant)")
            if isLastCopy(item) { return text + (item.isRepeatable ? " (it is fetched from its source again)" : "") }
            return item.replicatedAt.map { "writes to \(text) since its replica of \($0)" }
        }
    }

    /// A copy on a silent node may be lost too, so it counts only if this node's is.
    private func contents(sparing spared: Set<MachineID> = []) async throws -> (
        items: [Inventories.Content], unreadable: [SetAside]
    ) {
        var (items, unreadable) = try await repositories.inventories.contents(of: id)
        items.removeAll { $0.kind == .vm && MachineID($0.id).map(spared.contains) == true }
        let present = try await repositories.nodes.present()
        for index in items.indices {
            let ready = items[index].otherHolders.filter(present.contains)
            if !isLost || !ready.isEmpty { items[index].otherHolders = ready }
            // A replica stands in for a volume only if that is lost.
            if !isLost, items[index].kind == .volume { items[index].otherHolders = [] }
        }
        return (items, unreadable)
    }

    private func isLastCopy(_ item: Inventories.Content) -> Bool { item.otherHolders.isEmpty && !item.isBuiltIn }

    private func isGivenUp(_ item: Inventories.Content) -> Bool { item.isDeleting || isLost && !item.isProtected }

    private func tellStack(of item: Inventories.Content) async throws {
        let stacks: Stacks = repositories.stacks
        if item.kind == .vm, let id = MachineID(item.id),
            let machine = try await ifFound({ try await repositories.machines.get(id) }), machine.isStackMember
        {
            try await stacks.noteLoss(
                of: BackupItem(.vm, machine.metadata.name), labels: machine.metadata.labels, in: item.tenant)
        }
        if item.kind == .volume, let id = VolumeID(item.id),
            let volume = try await ifFound({ try await repositories.volumes.get(id) }),
            volume.metadata.labels[Volume.anonymousLabel] == nil
        {
            try await stacks.noteLoss(
                of: BackupItem(.volume, volume.metadata.name), labels: volume.metadata.labels, in: item.tenant)
        }
    }

    private func release(_ item: Inventories.Content) async throws {
        guard isGivenUp(item) || !isLastCopy(item) else { return }
        if !item.isDeleting, isLastCopy(item) { try await tellStack(of: item) }
        switch item.kind {
        case .vm: if let id = MachineID(item.id) { try await repositories.machines.remove(id) }
        case .volume where !isLastCopy(item):
            if let id = VolumeID(item.id) { try await repositories.volumes.failOver(id) }
        case .volume: if let id = VolumeID(item.id) { try await repositories.volumes.remove(id) }
        case .snapshot: if let id = SnapshotID(item.id) { try await repositories.snapshots.remove(id) }
        case .image where item.isDeleting: if let id = ImageID(item.id) { try await repositories.images.remove(id) }
        case .kernel where item.isDeleting: if let id = KernelID(item.id) { try await repositories.kernels.remove(id) }
        case .image, .kernel:
            // A node of an older version may have a copy that it has not reported.
            let isKnown = try await repositories.nodes.list().items.allSatisfy {
                $0.metadata.id == id || $0.status.features.contains(ClusterFeature.inventory.rawValue)
            }
            try await repositories.inventories.assign(
                item.kind, item.id, to: item.otherHolders.first,
                loss: isKnown && isLastCopy(item) && !item.isRepeatable ? .dataMissing(item.kind, item.name) : nil)
        case .replica where item.isOfVolume:
            guard let volume = VolumeID(item.id) else { return }
            _ = try await ifFound {
                try await repositories.volumes.updateStatus(volume) { [id] status in
                    if status.replication?.replica?.node == id { status.replication?.replica = nil }
                }
            }
        case .replica:
            guard let machine = MachineID(item.id) else { return }
            _ = try await ifFound {
                try await repositories.machines.updateStatus(machine) { [id, now = core.now()] status in
                    guard status.replica?.node == id else { return }
                    status.replica = nil
                    status.conditions.set(
                        Condition(
                            type: .replicated, state: .no, reason: "NodeRemoved",
                            message: "the node of its replica was removed", since: now))
                }
            }
        }
    }

    /// They have no data, but their records must not name a node that is gone.
    private func disownFailedArtifacts() async throws {
        for image in try await repositories.images.list().items
        where image.status.node == id && image.status.state == .failed {
            try await repositories.inventories.assign(.image, "\(image.metadata.id)", to: nil)
        }
        for kernel in try await repositories.kernels.list().items
        where kernel.status.node == id && kernel.status.state == .failed {
            try await repositories.inventories.assign(.kernel, "\(kernel.metadata.id)", to: nil)
        }
    }
}
