package import CoveyModel

/// Volumes, and which machine has which.
package struct Volumes: ResourceRepository {
    let core: RepositoryCore
    package var table: ResourceTable<Volume> { ResourceTable(core: core) }

    init(_ core: RepositoryCore) { self.core = core }

    /// Asks for a volume on a node, with its operation, in one transaction.
    /// Errors: ``ErrorCode/conflict`` for a name that is taken or a request id that was used for something else.
    package func create(
        _ tenant: Tenant, name: String, labels: [String: String] = [:], spec: VolumeSpec, node: NodeID,
        requestID: String
    ) async throws -> (volume: Volume, operation: Operation) {
        try Names.check(name, kind: "volume")
        let metadata = Metadata(
            id: core.ids.next(Volume.self), name: name, tenant: tenant.description, labels: labels,
            createdAt: core.now())
        let made = try await table.create(
            Volume(metadata: metadata, spec: spec, status: VolumeStatus(node: node)), node: node, bound: false,
            requestID: requestID, kind: .createVolume, digest: try core.digest(.createVolume, name, labels, spec)
        ) { _, _ in nil }
        return (made.resource, made.operation)
    }

    /// Errors: ``ErrorCode/conflict`` if a name is taken, ``ErrorCode/invalid`` if no volume can have it.
    package func checkFree(_ tenant: Tenant, _ name: String) async throws {
        try Names.check(name, kind: "volume")
        let key = KeySpace.name(Volume.kind, tenant.description, name)
        if try await core.store.get(key) != nil { throw table.nameTaken(name) }
    }

    /// Changes what was seen. `change` has to be idempotent and may be called several times.
    @discardableResult
    package func updateStatus(
        _ id: VolumeID, change: @Sendable (inout VolumeStatus) throws -> Void
    ) async throws -> Volume {
        try await table.updateStatus(id, change: change)
    }

    /// Asks for a larger size, with its operation, in one transaction. Where it lies is where it is carried out; `node`
    /// stands in where no record says so.
    /// Errors: ``ErrorCode/invalid`` for a smaller one; ``ErrorCode/conflict`` where it is being deleted.
    package func requestGrowth(
        _ id: VolumeID, to size: ByteCount, node: NodeID, requestID: String
    ) async throws -> (volume: Volume, operation: Operation) {
        try await request(.resizeVolume, on: id, node: node, requestID: requestID, parameters: size.description) {
            name, spec in
            try Volumes.refuseDeleting(name, spec)
            guard size >= spec.size else {
                throw CoveyError(
                    .invalid, "volume \(name) is \(spec.size), and volumes cannot shrink",
                    remedy: "specify a size larger than \(spec.size)", resource: ResourceReference("volume", name))
            }
            spec.size = size
        }
    }

    /// The stopped VMs that will claim a volume at their start.
    package func claimants(of id: VolumeID) async throws -> [VirtualMachine] {
        guard let tenant = try await table.owner(id) else { return [] }
        return try await machines.list(Tenant(tenant), labels: [:], mention: "\(id)").items.filter {
            $0.spec.unclaimedVolumes.contains { $0.volumeID == id }
        }
    }

    private func checkUndeclared(_ id: VolumeID) async throws {
        guard let user = try await claimants(of: id).first?.metadata.name else { return }
        let volume = try await table.load(id).record
        throw CoveyError(
            .conflict, "volume \(volume.name) is used by vm \(user)",
            remedy: "remove it there first: covey vm set \(user) --no-volume \(volume.name)",
            resource: ResourceReference("volume", volume.name))
    }

    /// Marks a volume as to be deleted, with its operation, in one transaction.
    /// Errors: ``ErrorCode/conflict`` while a machine has it.
    package func requestRemoval(
        _ id: VolumeID, node: NodeID, requestID: String
    ) async throws -> (volume: Volume, operation: Operation) {
        try await checkUndeclared(id)
        return try await request(.deleteVolume, on: id, node: node, requestID: requestID) { name, spec in
            if let user = spec.attachments.first {
                throw CoveyError(
                    .conflict, "volume \(name) is attached to vm \(user.name)",
                    remedy: "detach it first: covey volume detach \(name) \(user.name)",
                    resource: ResourceReference("volume", name))
            }
            spec.deleting = true
        }
    }

    /// Puts the wanted size back to what the node has, after it could not grow; idempotent.
    package func settleSize(_ id: VolumeID) async throws {
        try await core.settle("changing volume \(id)") { () async throws -> Void? in
            var loaded = try await table.load(id)
            guard let size = loaded.status.size, loaded.record.spec.size != size else { return () }
            loaded.record.spec.size = size
            loaded.record.generation += 1
            var draft = Draft()
            draft.replace(
                loaded.specEntry, try Volume.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Removes all keys of a volume in one transaction; idempotent.
    package func remove(_ id: VolumeID) async throws { try await table.remove(id) }

    static func refuseDeleting(_ name: String, _ spec: VolumeSpec) throws(CoveyError) {
        guard spec.deleting else { return }
        throw CoveyError(
            .conflict, "volume \(name) is being deleted", resource: ResourceReference("volume", name))
    }

    private func request(
        _ kind: OperationKind, on id: VolumeID, node: NodeID, requestID: String, parameters: String = "",
        change: (String, inout VolumeSpec) throws -> Void
    ) async throws -> (volume: Volume, operation: Operation) {
        let digest = RecordCoding.digest([kind.rawValue, id.description, parameters].map { Array($0.utf8) })
        let changed = try await table.requestChange(
            kind, on: id, node: { $0.node ?? node }, requestID: requestID, digest: digest
        ) { try change($0.record.name, &$0.record.spec) }
        return (changed.resource, changed.operation)
    }
}

extension Repositories { package var volumes: Volumes { Volumes(core) } }
