internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Leads a stack's backup: it hands out the shares, adds the images and kernels, and writes the manifest last.
struct StackBackupLead: Sendable {
    private static let pollInterval = Duration.milliseconds(500)

    private let operation: Operation
    private let request: StackBackupRequest
    private let services: NodeServices
    private let writer: BackupWriter
    private let uploads: Turns<String>

    private var node: NodeContext { services.node }
    private var repositories: Repositories { services.host.repositories }
    private var name: String { request.whole.name }

    init(
        _ operation: Operation, _ request: StackBackupRequest, _ services: NodeServices, writer: BackupWriter,
        uploads: Turns<String>
    ) {
        self.operation = operation
        self.request = request
        self.services = services
        self.writer = writer
        self.uploads = uploads
    }

    func run() async throws -> Backup {
        let tenant = try Tenant(operation.metadata.tenant)
        let engine = try services.host.backupEngine()
        let access = try await writer.access(to: request.store, in: tenant)
        // No guest is paused for a store that cannot be opened.
        _ = try await engine.list(access)
        var plan = try await StackBackupPlan(for: request, in: tenant, repositories, leader: node.id)
        try await enter("disks")
        for (node, id, share) in plan.shares {
            try await repositories.stacks.requestShare(share, of: operation, scope: plan.scope, id: id, on: node)
        }
        try await wait(for: plan.shares.map(\.id))
        try await enter("images")
        try await uploadArtifacts(of: plan.manifest, to: access)
        try await plan.refreshVolumes(repositories)

        let ids = Set(plan.manifest.parts)
        let parts = try await engine.list(access).backups.filter(\.isComplete).map(\.backup).filter {
            ids.contains($0.id)
        }
        guard parts.count == ids.count else {
            throw CoveyError(
                .corrupt, "backup store \(request.store) lacks parts that were just written",
                remedy: "check that every node has the same repository at \(access.store.spec.location)")
        }
        var backup = Backup(
            id: request.whole.backup, request.whole, store: request.store, tenant: "\(tenant)",
            takenAt: parts.map(\.takenAt).min() ?? node.clock.now(),
            size: ByteCount(parts.reduce(0) { $0 + $1.size.bytes }))
        backup.scheduled = request.scheduled
        backup.volumeIDs = plan.manifest.volumes.map(\.resource.metadata.id).sorted()
        let directories: [BackupItem] = parts.flatMap(\.holds).filter { $0.kind == .directory }
        backup.holds = (plan.manifest.items + directories).distinct
        backup.lacks = plan.lacks(after: parts)
        try await engine.write(backup, to: access, manifest: plan.manifest)
        let store = try await ifFound { try await repositories.backupStores.single(request.store, in: tenant) }
        // Otherwise it is in a repository that the store no longer names.
        guard store?.spec.location == access.store.spec.location else { return backup }
        try await record { status in
            status.backup.note(backup)
            status.lost.removeAll(where: plan.manifest.has)
        }
        return backup
    }

    /// Changes the stack's status, unless a later backup has been requested.
    func record(_ change: (inout StackStatus) -> Void) async throws {
        let tenant = try Tenant(operation.metadata.tenant)
        guard try await repositories.stacks.record(tenant, name) != nil else { return }
        try await repositories.stacks.change(tenant, name) { record in
            if record.status.operation == operation.metadata.id { change(&record.status) }
        }
    }

    /// A node that is silent finds that when it returns.
    func cancelShares() async throws {
        for share in try await repositories.operations.list(Tenant(operation.metadata.tenant)).items
        where share.spec.stackBackup?.whole == request.whole && share.spec.stackBackup?.share != nil {
            do { try await repositories.operations.requestCancel(share.metadata.id) } catch let error as CoveyError
                where error.code == .conflict || error.code == .notFound
            {
                // It has ended.
            }
        }
    }

    /// Deletes the stack's scheduled backups beyond its retention count, and what its interrupted ones have left.
    func expire(after newest: Backup) async throws {
        let tenant = try Tenant(newest.tenant)
        let engine = try services.host.backupEngine()
        let access = try await writer.access(to: newest.store, in: tenant)
        let listing = try await engine.list(access)
        let series = listing.backups.filter {
            $0.backup.stack?.series == request.whole.series && $0.backup.tenant == newest.tenant
        }
        let wholes = series.map(\.backup).filter(\.isOfWholeStack)
        // Read last, since the user may have raised the count meanwhile.
        let schedule = try await repositories.stacks.record(tenant, name)?.spec.backups
        let applies = newest.scheduled && schedule?.store == newest.store
        let counted: [Backup] = newest.series(among: series.map(\.backup))
        var doomed = Set(applies ? schedule?.retention.expired(in: counted, after: newest) ?? [] : [])
        // A drill or another restore is reading them.
        for restore in try await repositories.stacks.list().items.compactMap(\.spec.restore) {
            doomed.subtract([restore.backup] + restore.earlier)
        }
        // A manifest that cannot be listed now may still be there, and a later backup may be under way.
        if listing.gap == nil {
            let begun = series.compactMap(\.backup.stack?.backup).filter { $0 < newest.id }
            doomed.formUnion(Set(begun).subtracting(wholes.map(\.id)))
        }
        try await engine.remove(series.withParts(of: doomed), from: access)
    }

    private func enter(_ stage: String) async throws {
        try await repositories.operations.updateStatus(operation.metadata.id) { status in
            status.stages = status.stages.filter { $0.name != stage }.map {
                OperationStage(name: $0.name, state: .done)
            }
            status.stages.append(OperationStage(name: stage, state: .running))
        }
    }

    /// Each share has deadlines of its own, for as long as its node is present.
    private func wait(for shares: [OperationID]) async throws {
        var open = shares
        while !open.isEmpty {
            try await node.clock.sleep(Self.pollInterval)
            let present = try await node.overOutages { try await repositories.nodes.present() }.union([node.id])
            for id in open {
                let share = try await node.overOutages { try await repositories.operations.get(id) }
                if share.status.state == .succeeded {
                    open.removeAll { $0 == id }
                } else if share.status.state.isFinal {
                    throw share.status.error ?? CoveyError(.failure, "a node's share of the backup was cancelled")
                } else if let host = share.spec.node, !present.contains(host) {
                    throw CoveyError(
                        .failure, "node \(try await repositories.nodes.name(of: host)) sends no heartbeats")
                }
            }
        }
    }

    private func uploadArtifacts(of manifest: StackManifest, to access: BackupAccess) async throws {
        var parts: [(id: BackupID, files: [(name: String, path: String)])] = []
        for entry in manifest.images {
            guard let id = entry.part else { continue }
            try await services.artifacts.wait(for: .image(entry.resource.metadata.id))
            parts.append(
                (id, [(BackupArchive.root, try await services.host.images.image(entry.resource.metadata.id).path)]))
        }
        for entry in manifest.kernels {
            guard let id = entry.part else { continue }
            try await services.artifacts.wait(for: .kernel(entry.resource.metadata.id))
            let kernel = try await services.host.kernels.kernel(entry.resource.metadata.id)
            parts.append((id, [(BackupArchive.kernel, kernel.elf), (BackupArchive.modules, kernel.tools)]))
        }
        try await uploads.run(operation.metadata.tenant) {
            for (id, files) in parts {
                try await writer.upload(files, as: id, of: request.whole, takenAt: node.clock.now(), to: access)
            }
        }
    }
}
