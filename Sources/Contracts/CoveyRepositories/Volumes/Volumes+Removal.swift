package import CoveyModel

extension Volumes {
    /// Says who still needs a volume. Every removal asks this.
    ///
    /// - Parameters:
    ///   - reason: Services do not count for a volume that a restore replaces or takes back, since they find theirs by name.
    ///   - stack: The stack that is removed with it. Only a user who names the volume overrides another stack's file.
    ///   - isPruned: Whether no user has named it or its stack, so that backup schedules count too.
    ///   - machine: A VM that is about to give it up.
    /// - Throws: ``ErrorCode/conflict``, which names the first that does.
    package func checkUnneeded(
        _ volume: Volume, because reason: DeletionReason, by stack: String? = nil, isPruned: Bool = false,
        but machine: MachineID? = nil
    ) async throws {
        let id = volume.metadata.id
        let name = volume.metadata.name
        let tenant = try Tenant(volume.metadata.tenant)
        try volume.spec.checkUnprotected(name)
        let copies = try await table.list(tenant, mention: "\(id)").items
        if let copy = copies.first(where: { $0.spec.source == id && $0.status.state.isAwaited }) {
            throw Self.needed(name, "is being copied to \(copy.metadata.name)", "wait until the copy has finished")
        }
        // They come before their VMs, which a user cannot change.
        if reason != .failedCreation { try await Tasks(core: core).checkUnused(volume.metadata, kind: "volume") }
        if reason != .failedCreation, reason != .replaced {
            try await Services(core: core).checkUnused(volume.metadata, kind: "volume")
        }
        if let user = try await claimants(of: id).first?.metadata.name {
            throw Self.needed(
                name, "is used by vm \(user)", "remove it there first: covey vm set \(user) --no-volume \(name)")
        }
        try volume.spec.checkReleased(name, but: machine)
        guard stack != nil || isPruned, reason != .failedCreation, reason != .replaced else { return }
        let remedy: String = "covey volume rm \(name)"
        if isPruned, volume.status.backups != nil { throw Self.needed(name, "has a backup schedule", remedy) }
        for other in try await Stacks(core: core).list(tenant).items
        where other.metadata.name != stack && other.spec.removal == nil {
            let owner: String = other.metadata.name
            if other.spec.declaration.volumes.contains(name) {
                throw Self.needed(name, "is declared by stack \(owner)", remedy)
            }
            if isPruned, other.spec.backups != nil, volume.metadata.labels.stackName == owner {
                throw Self.needed(name, "is in the backup schedule of stack \(owner)", remedy)
            }
        }
    }

    /// Marks a volume as to be deleted, with its operation, in one transaction.
    /// Errors: those of ``checkUnneeded(_:because:by:isPruned:but:)``.
    package func requestRemoval(
        _ id: VolumeID, because reason: DeletionReason = .requested, disposal: Disposal = .keep,
        by stack: String? = nil, isPruned: Bool = false, node: NodeID, requestID: String
    ) async throws -> (volume: Volume, operation: Operation) {
        if let volume = try await ifFound({ try await get(id) }), !volume.spec.deleting {
            try await checkUnneeded(volume, because: reason, by: stack, isPruned: isPruned)
        }
        return try await request(.deleteVolume, on: id, node: node, requestID: requestID) { name, spec in
            try spec.checkReleased(name, but: nil)
            spec.removal = Removal(disposal, with: stack, after: spec.deleting ? spec.removal : nil)
            if !spec.deleting { spec.deletionReason = reason.rawValue }
            spec.deleting = true
        }
    }

    /// Takes back the removal that `volume` shows, unless it has been requested again since.
    package func refuseRemoval(of volume: Volume, because error: CoveyError) async throws {
        try await table.rewriteSpec(volume.metadata.id) { loaded in
            guard loaded.record.generation == volume.metadata.generation else { return }
            loaded.record.spec.deleting = false
            loaded.record.spec.removal = (volume.spec.removal ?? Removal(.keep)).refused(error, at: core.now())
        }
    }

    /// Errors: ``ErrorCode/conflict`` if it is being deleted.
    package func setProtected(_ id: VolumeID, _ isProtected: Bool) async throws -> Volume {
        try await table.rewriteSpec(id) { loaded in
            try Self.refuseDeleting(loaded.record.name, loaded.record.spec)
            loaded.record.spec.protected = isProtected
        }
    }

    fileprivate static func needed(_ name: String, _ fact: String, _ remedy: String) -> CoveyError {
        CoveyError(.conflict, "volume \(name) \(fact)", remedy: remedy, resource: ResourceReference("volume", name))
    }
}

extension VolumeSpec {
    /// The part of ``Volumes/checkUnneeded(_:because:by:isPruned:but:)`` that the volume's own record answers.
    fileprivate func checkReleased(_ name: String, but machine: MachineID?) throws(CoveyError) {
        try checkUnprotected(name)
        guard let user = attachments.first(where: { $0.machine != machine })?.name else { return }
        throw Volumes.needed(name, "is attached to vm \(user)", "detach it first: covey volume detach \(name) \(user)")
    }

    func checkUnprotected(_ name: String) throws(CoveyError) {
        guard protected else { return }
        throw Volumes.needed(
            name, "is protected against deletion", "remove the protection first: covey volume protect --off \(name)")
    }
}
