internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Puts restored volumes in the place of live ones, which go to the trash.
struct VolumeSwap: Sendable {
    let context: ServiceContext
    let tenant: Tenant
    /// What may happen to the live ones.
    let disposal: Disposal
    /// The replica that has them, and is replaced.
    var target: (service: ReplicatedService, slot: Int)?

    private var repositories: Repositories { context.repositories }

    /// Errors: ``ErrorCode/denied``.
    mutating func aim(at service: ReplicatedService, slot: Int) throws {
        try Caller.acting.require(Permission(.service, .change), in: tenant, for: "restoring into a service")
        try context.checkUse(of: service.spec.current.machine, "service \(service.metadata.name)", in: tenant)
        target = (service, slot)
    }

    /// The same for the replica that has a volume, if one does.
    mutating func aim(atServiceOf volume: Volume) async throws {
        guard let user = volume.spec.attachments.first?.machine,
            let membership = try await repositories.machines.get(user).spec.service
        else { return }
        try aim(at: try await repositories.services.get(tenant, membership.name), slot: membership.slot)
    }

    /// Errors: why a live volume cannot be replaced.
    func check(_ old: Volume) async throws {
        let name = old.metadata.name
        try Caller.acting.require(Permission(.volume, .delete), in: tenant, for: "replacing volume \(name)")
        try await context.checkUse(of: old, writes: true, in: tenant)
        let replica = try await replica()?.metadata.id
        try old.checkUnattached(but: replica)
        try await repositories.volumes.checkUnneeded(old, because: .replaced, but: replica)
    }

    /// Errors: ``ErrorCode/exhausted`` if the trash cannot keep them all, and may not discard them.
    func checkTrash(for old: [Volume]) async throws {
        guard disposal == .keep else { return }
        var check = TrashCheck(context)
        for volume in old where volume.leavesTrash(because: .replaced) { check.add(volume) }
        try await check.require(or: "add --discard")
    }

    /// Gives restored volumes their names, in one transaction. Returns those that had the names.
    func swapIn(_ names: [VolumeID: String]) async throws -> [Volume] {
        try await repositories.volumes.swapIn(names, stopping: replica()?.metadata.id)
    }

    /// Removes the replaced volumes, and waits for the new replica. Returns what has become of them, for people.
    func finish(_ replaced: [Volume], by restored: Set<VolumeID>) async throws -> [String] {
        // A caller that leaves must not leave the old volumes behind.
        let notes = try await Caller.evenIfLeft { [self] in
            var notes: [String] = []
            for old in replaced { if let note = try await remove(old) { notes.append(note) } }
            return notes
        }
        try await waitForReplica(with: restored, notes: notes)
        return notes
    }

    /// The VM of the slot.
    private func replica() async throws -> VirtualMachine? {
        guard let (service, slot) = target else { return nil }
        return try await repositories.serviceReplicas.list(of: service.metadata.id).first {
            $0.spec.service?.slot == slot
        }
    }

    private func remove(_ old: Volume) async throws -> String? {
        let id = old.metadata.id
        let limit = (target?.service.spec.replacementLimit ?? .zero) + .seconds(900)
        do {
            _ = try await context.poll("waiting for its VM to stop", within: limit) { [repositories] in
                try await ifFound { try await repositories.volumes.get(id) }?.spec.attachments.isEmpty == false
                    ? nil : true
            }
            // Its labels have passed to the volume that has its name now.
            let heir = try await ifFound { try await repositories.volumes.named(old.formerName, tenant) }
            let stack = heir?.metadata.labels.stackName ?? target?.service.metadata.labels.stackName
            let removal = try await ifFound {
                try await repositories.volumes.requestRemoval(
                    id, because: .replaced, disposal: disposal, by: stack, node: context.settings.node,
                    requestID: context.requestID(""))
            }
            guard let operation = removal?.operation else { return nil }
            try await context.finish(operation, within: .seconds(300))
            return try await repositories.operations.get(operation.metadata.id).status.note
        } catch let error as CoveyError {
            throw error.with(
                context: "the data is restored, but the former volume is still there as \(old.metadata.name)")
        }
    }

    private func waitForReplica(with volumes: Set<VolumeID>, notes: [String]) async throws {
        guard let service = target?.service, service.spec.replicas > 0 else { return }
        let name = service.metadata.name
        do {
            _ = try await context.poll("waiting for its replica", within: service.spec.replacementLimit) {
                [repositories] in
                try await repositories.serviceReplicas.list(of: service.metadata.id)
                    .first { $0.takesConnections && volumes.isSubset(of: $0.spec.volumeIDs) }
            }
        } catch let error as CoveyError where error.code == .deadline {
            throw CoveyError(
                .failure, "the data is restored, but the replica of service \(name) is not ready",
                remedy: (["see covey service ls, and covey service logs \(name)"] + notes).joined(separator: "; "))
        }
    }
}
