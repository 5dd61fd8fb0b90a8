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

    /// Puts the wanted size back to what the node has, after it could not grow; idempotent.
    package func settleSize(_ id: VolumeID) async throws {
        try await table.rewriteSpec(id) { if let size = $0.status.size { $0.record.spec.size = size } }
    }

    /// Removes all keys of a volume in one transaction; idempotent.
    package func remove(_ id: VolumeID) async throws { try await table.remove(id) }

    static func refuseDeleting(_ name: String, _ spec: VolumeSpec) throws(CoveyError) {
        guard spec.deleting else { return }
        throw CoveyError(
            .conflict, "volume \(name) is being deleted", resource: ResourceReference("volume", name))
    }

    func request(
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
