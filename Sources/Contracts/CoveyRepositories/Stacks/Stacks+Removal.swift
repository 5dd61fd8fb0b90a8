package import CoveyModel

/// What is removed with a stack. Unlike ``StackMembers``, it has nothing that the stack only uses.
package struct StackBelongings: Sendable {
    /// Without the replicas of its services.
    package var machines: [VirtualMachine] = []
    package var services: [ReplicatedService] = []
    package var volumes: [Volume] = []
    package var networks: [Network] = []

    package init() {}

    package var isEmpty: Bool { machines.isEmpty && services.isEmpty && volumes.isEmpty && networks.isEmpty }

    /// Errors: ``ErrorCode/conflict`` if a VM or a volume is protected.
    package func checkUnprotected(in stack: String) throws {
        if let kept = machines.first(where: \.spec.isProtected)?.metadata.name {
            throw CoveyError(
                .conflict, "vm \(kept) of stack \(stack) is protected against deletion",
                remedy: "remove the protection first: covey vm protect --off \(kept)",
                resource: ResourceReference("vm", kept))
        }
        for volume in volumes { try volume.spec.checkUnprotected(volume.metadata.name) }
    }
}

/// How far the removal of a stack is.
package enum StackRemovalProgress: Sendable {
    /// The stack and its record are gone.
    case done
    case underWay
    /// The trash cannot keep a volume.
    case waiting
}

/// The removal of a stack is stored in its record, and the leader carries it out.
extension Stacks {
    /// How long a volume that the trash has refused is left alone.
    package static let removalRetry = Duration.seconds(60)
    /// Each costs a watch. The others are found by polling.
    private static let watchedMembers: Int = 16

    /// What a stack has created. What its file only names, and what its VMs only mount, is not among it.
    package func belongings(of name: String, in tenant: Tenant) async throws -> StackBelongings {
        var found = StackBelongings()
        found.machines = try await Machines(core).list(tenant).items.filter {
            $0.spec.service == nil && $0.metadata.labels.stackName == name
        }
        let services = try await Services(core: core).list(tenant).items
        found.services = services.filter { $0.metadata.labels.stackName == name }
        // A service that is part of no stack counts as one.
        if found.isEmpty, try await record(tenant, name)?.spec.fork == nil {
            found.services = services.filter { $0.metadata.name == name && $0.metadata.labels.stackName == nil }
        }
        let anonymous = found.machines.flatMap(\.spec.declaredVolumes).filter(\.anonymous).map(\.volume)
        let created = Set(anonymous + found.services.flatMap(\.createdVolumes))
        found.volumes = try await Volumes(core).list(tenant).items.filter { volume in
            volume.metadata.labels.stackName.map { $0 == name } ?? created.contains(volume.metadata.name)
        }
        found.networks = try await Networks(core).list(tenant).items.filter { $0.metadata.labels.stackName == name }
        return found
    }

    /// Requests the removal of a stack's record, of `belongings`, and of all that an unfinished fork has created.
    /// Returns false, and changes nothing, if the record no longer satisfies `condition`.
    ///
    /// - Throws: ``ErrorCode/conflict`` if a VM or a volume is protected.
    @discardableResult
    package func requestRemoval(
        of name: String, in tenant: Tenant, with belongings: StackBelongings = StackBelongings(),
        because reason: DeletionReason, disposal: Disposal = .keep,
        if condition: (StackRecord) -> Bool = { _ in true }
    ) async throws -> Bool {
        try belongings.checkUnprotected(in: name)
        guard try await record(tenant, name).map(condition) ?? (reason == .requested) else { return false }
        var isRequested = false
        try await change(tenant, name) { record in
            isRequested = condition(record)
            guard isRequested else { return }
            var removal = record.spec.removal ?? StackRemoval(because: reason)
            removal.machines.formUnion(belongings.machines.map(\.metadata.id))
            removal.services.formUnion(belongings.services.map(\.metadata.id))
            removal.volumes.formUnion(belongings.volumes.map(\.metadata.id))
            removal.networks.formUnion(belongings.networks.map(\.metadata.id))
            removal.disposal = max(disposal, removal.disposal ?? .keep)
            removal.requestedAt = core.now()
            removal.obstacle = nil
            record.spec.removal = removal
        }
        return isRequested
    }

    /// Takes the next step of a removal.
    ///
    /// - Parameter local: The caller's node, which is present even if the store has no heartbeats.
    package func advanceRemoval(of record: StackRecord, from local: NodeID) async throws -> StackRemovalProgress {
        guard let removal = record.spec.removal else { return .underWay }
        let tenant = try Tenant(record.metadata.tenant)
        let isUnfinished = record.spec.fork?.deadline != nil
        let isCopying = isUnfinished ? try await cancelShares(of: record, from: local) : false
        let belongings = try await remains(of: record, removal)
        let isGone = try await removeWorkloads(belongings, removal, kills: isUnfinished)
        guard isGone, !isCopying else {
            let obstacle =
                removal.reasonOfMachines == .expired ? belongings.machines.compactMap(\.obstacleToExpiry).first : nil
            return try await report(obstacle, of: record) ? .waiting : .underWay
        }
        // A volume that is anonymous or a replica's no longer belongs to the stack once its VM is gone.
        let volumes = removal.volumes.union(belongings.volumes.map(\.metadata.id))
        let (isRemoving, obstacle) = try await removeVolumes(volumes, of: record, removal, from: local)
        let isWaiting = try await report(obstacle, of: record)
        if isRemoving || obstacle != removal.obstacle { return .underWay }
        if isWaiting { return .waiting }
        for network in belongings.networks {
            _ = try await unlessInUse {
                try await Networks(core).remove(
                    tenant, network.metadata.name, requestID: "remove-\(network.metadata.id)")
            }
        }
        let isRemoved = try await unlessInUse {
            try await table.remove(record.metadata.id) { loaded, _ in
                if loaded.record.spec.removal != removal { throw CoveyError(.conflict, "more is to be removed") }
            }
        }
        return isRemoved ? .done : .underWay
    }

    /// Waits until a stack's record changes after a listing, or a record that one of its removals waits for.
    package func waitForRemovals(in listing: Listing<StackRecord>, until time: Duration, clock: StoreClock) async throws
    {
        let members: [StoreKey] = listing.items.flatMap { (record: StackRecord) -> [StoreKey] in
            guard let removal = record.spec.removal, removal.obstacle == nil else { return [] }
            let tenant: String = record.metadata.tenant
            return removal.machines.sorted().map { KeySpace.spec(tenant, $0) }
                + removal.volumes.sorted().map { KeySpace.spec(tenant, $0) }
        }
        let watched: [StoreKey] = [KeySpace.resources(.stack, nil)] + members.prefix(Self.watchedMembers)
        try await core.store.changed(watched, after: listing.revision, until: time, clock: clock)
    }

    /// Stores why a removal waits, and returns whether it does.
    private func report(_ obstacle: String?, of record: StackRecord) async throws -> Bool {
        if obstacle != record.spec.removal?.obstacle {
            try await table.rewriteSpec(record.metadata.id) { loaded in
                if loaded.record.spec.removal == record.spec.removal { loaded.record.spec.removal?.obstacle = obstacle }
            }
        }
        return obstacle != nil
    }

    /// What a removal has yet to remove. An unfinished fork may still create records after the request.
    private func remains(of record: StackRecord, _ removal: StackRemoval) async throws -> StackBelongings {
        let unfinished = record.spec.fork?.deadline == nil ? nil : record.spec.fork
        var remains = try await belongings(of: record.metadata.name, in: Tenant(record.metadata.tenant))
        remains.machines = remains.machines.filter {
            removal.machines.contains($0.metadata.id) || unfinished?.machines.contains($0.metadata.name) == true
        }
        remains.services = remains.services.filter { removal.services.contains($0.metadata.id) }
        remains.volumes = remains.volumes.filter {
            removal.volumes.contains($0.metadata.id) || unfinished != nil && $0.spec.isForked
        }
        remains.networks = remains.networks.filter { removal.networks.contains($0.metadata.id) || unfinished != nil }
        return remains
    }

    /// Returns whether a node is still working on one.
    private func cancelShares(of record: StackRecord, from local: NodeID) async throws -> Bool {
        let present = try await Nodes(core: core).present().union([local])
        let shares = try await Operations(core).list(Tenant(record.metadata.tenant)).items.filter {
            $0.spec.kind == .forkStack && $0.spec.targetID == "\(record.metadata.id)" && !$0.status.state.isFinal
        }
        for share in shares where !share.spec.cancelRequested {
            _ = try await unlessInUse { _ = try await Operations(core).requestCancel(share.metadata.id) }
        }
        return shares.contains { $0.spec.node.map(present.contains) == true }
    }

    /// Returns whether they are gone. A VM that has been protected since the request stays.
    private func removeWorkloads(_ belongings: StackBelongings, _ removal: StackRemoval, kills: Bool) async throws
        -> Bool
    {
        let reason = removal.reasonOfMachines
        let machines = belongings.machines.filter { !$0.spec.isProtected || reason == .failedCreation }
        for machine in machines where !machine.spec.deleting {
            guard reason != .expired else {
                try await expire(machine)
                continue
            }
            _ = try await unlessInUse {
                _ = try await Machines(core).updateSpec(machine.metadata.id, kind: .deleteMachine) { spec in
                    guard spec.markDeleted(because: reason) else { return }
                    spec.wanted = .stopped
                    // Only data that stays, in its place or in the trash, needs a clean stop.
                    let purged = removal.disposal == .purge ? removal.volumes : []
                    let keepsData = !purged.isSuperset(of: spec.volumeIDs) || machine.leavesTrash(because: reason)
                    if kills || !keepsData { spec.stopMode = max(spec.stopMode, .kill) }
                }
            }
        }
        for service in belongings.services where !service.spec.deleting {
            _ = try await unlessInUse {
                try await Services(core: core).change(
                    service.metadata, "delete", requestID: "remove-\(service.metadata.id)"
                ) { $0.spec.deleting = true }
            }
        }
        return machines.isEmpty && belongings.services.isEmpty
    }

    /// Ends a VM's time to live. Its node deletes it once the trash has room for its root disk.
    private func expire(_ machine: VirtualMachine) async throws {
        let now = core.now()
        guard machine.spec.expiresAt.map({ $0 > now }) ?? true || !machine.spec.isDeletedAtExpiry else { return }
        _ = try await unlessInUse {
            _ = try await Machines(core).updateSpec(machine.metadata.id) { spec in
                spec.expiresAt = now
                spec.pendingTTL = nil
                spec.onExpiry = nil
            }
        }
    }

    /// Returns whether a node is still removing one, and why another has to wait. One that is needed elsewhere stays.
    private func removeVolumes(
        _ ids: Set<VolumeID>, of record: StackRecord, _ removal: StackRemoval, from local: NodeID
    ) async throws -> (isRemoving: Bool, obstacle: String?) {
        let reason = DeletionReason(stored: removal.reason)
        var isRemoving = false
        var obstacle: String?
        for id in ids.sorted() {
            guard let volume = try await ifFound({ try await Volumes(core).get(id) }) else { continue }
            if volume.spec.deleting {
                isRemoving = true
            } else if let refusal = volume.spec.removal?.refusal, refusal.at >= removal.requestedAt ?? refusal.at,
                core.now() < refusal.at.advanced(by: Self.removalRetry), removal.disposal != .purge
            {
                obstacle = obstacle ?? refusal.error.message
            } else if try await unlessInUse({
                _ = try await Volumes(core).requestRemoval(
                    id, because: reason, disposal: reason == .failedCreation ? .purge : removal.disposal ?? .keep,
                    by: record.metadata.name, node: local, requestID: "remove-\(id)-\(volume.metadata.generation)")
            }) {
                isRemoving = true
            }
        }
        return (isRemoving, obstacle)
    }

    /// Returns false if `body` meets a conflict, or finds nothing.
    private func unlessInUse(_ body: () async throws -> Void) async throws -> Bool {
        do { try await body() } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
            return false
        }
        return true
    }
}

extension StackRemoval {
    /// A purge does not wait for room in the trash.
    fileprivate var reasonOfMachines: DeletionReason {
        let reason = DeletionReason(stored: reason)
        return reason == .expired && disposal == .purge ? .purged : reason
    }
}

extension VirtualMachine {
    /// Why its node keeps it although its time to live has ended.
    fileprivate var obstacleToExpiry: String? {
        let refusal = status.conditions.first { $0.type == .expiring && $0.reason == "Refused" }
        guard let refusal, !spec.deleting, !spec.isProtected else { return nil }
        return "vm \(metadata.name) stays: \(refusal.message)"
    }
}

extension ReplicatedService {
    /// The volumes that were created for its replicas, also for those that it no longer has.
    fileprivate var createdVolumes: [String] {
        let prefixes = spec.templates.flatMap(\.volumes).filter { $0.volumeID == nil }
            .map { "\(metadata.name)-\($0.volume)-" }
        return status.volumes.filter { name in
            prefixes.contains { name.hasPrefix($0) && Int(name.dropFirst($0.count)) != nil }
        }
    }
}
