internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Downloads the archives of a store to this node, and makes volumes, images and kernels of their files.
struct BackupSource: Sendable {
    let catalog: BackupCatalog
    let access: BackupAccess
    let progress: @Sendable (OperationStage) -> Void

    var context: ServiceContext { catalog.context }
    var tenant: Tenant { catalog.tenant }
    private var repositories: Repositories { context.repositories }
    private var node: NodeID { context.settings.node }

    /// Gives `body` a spool with the selected disks, and removes that afterwards. An image's build removes it too.
    ///
    /// - Parameter stage: What the progress is shown as.
    func withDisks<T: Sendable>(
        of stored: StoredBackup, _ selection: BackupSelection, kernel: SpoolToken? = nil,
        directories: SpoolToken? = nil, stage: String = "download",
        _ body: (SpoolToken) async throws -> T
    ) async throws -> T {
        try await context.withSpool("root.img") { disks in
            try await catalog.gateway.download(
                stored, selection, from: access, disks: disks, kernel: kernel, directories: directories
            ) {
                [progress, total = stored.backup.size.bytes] in
                progress(
                    OperationStage(name: stage, state: .running, done: min($0, total), total: total, unit: "bytes"))
            }
            return try await body(disks)
        }
    }

    func addVolume(_ index: Int, in disks: SpoolToken, as volume: BackupVolume, id: VolumeID) async throws {
        let metadata = Metadata(
            id: id, name: volume.name, tenant: "\(tenant)", labels: volume.labels, createdAt: repositories.now())
        try await catalog.gateway.addVolume(index, in: disks, metadata, format: volume.format)
    }

    func requestImage(
        _ name: String, from spool: SpoolToken, _ configuration: ImageConfiguration, labels: [String: String] = [:]
    ) async throws -> (image: Image, operation: Operation) {
        var choices = ImageChoices()
        choices.restored = configuration
        let spec = ImageSpec(
            source: .upload(name: spool.name, token: spool.token, choices: choices),
            architecture: context.settings.architecture)
        return try await repositories.images.create(
            tenant, name: name, labels: labels, spec: spec, node: node, requestID: context.requestID(""))
    }

    func requestKernel(_ name: String, from spool: SpoolToken, labels: [String: String] = [:]) async throws -> (
        kernel: Kernel, operation: Operation
    ) {
        try await repositories.kernels.create(
            tenant, name: name, labels: labels,
            spec: KernelSpec(source: "\(spool)", isDefault: false, architecture: context.settings.architecture),
            node: node, requestID: context.requestID(""))
    }

    /// A kernel with this digest that the node can use.
    func kernel(withDigest digest: String?) async throws -> Kernel? {
        let host = context.peers == nil ? node : nil
        return try await repositories.kernels.visible(to: tenant).first {
            $0.status.state == .ready && $0.status.digest == digest && $0.isObtainable(on: host)
        }
    }

    /// The directories that the running VMs of this node have mounted, each with its VM as the caller may know it.
    func usedDirectories(except leaving: [MachineID] = []) async throws -> [String: String] {
        var used: [String: String] = [:]
        for machine in try await repositories.machines.list().items
        where machine.status.node == node && !machine.status.phase.holdsNothing
            && !leaving.contains(machine.metadata.id)
        {
            let user: String =
                machine.metadata.tenant == "\(tenant)" ? "vm \(machine.metadata.name)" : "a VM of another tenant"
            for share in machine.spec.shares where !share.isHostSetting && !share.isNull {
                used[share.plainHostPath] = user
            }
        }
        return used
    }

    /// The secrets among `names` that have hosts, here or as the backup knows them.
    func proxied(_ names: [String], known: [SecretNeed] = []) async throws -> Set<String> {
        var proxied: Set<String> = Set(known.filter { !$0.hosts.isEmpty }.map(\.name))
        for name in Set(names) {
            let secret: Secret? = try await ifFound { try await repositories.secrets.get(tenant, name) }
            if secret?.spec.hosts.isEmpty == false { proxied.insert(name) }
        }
        return proxied
    }

    /// Takes back a volume of a restore that has failed.
    func remove(_ id: VolumeID) async throws {
        try await remove {
            try await repositories.volumes.requestRemoval(
                id, because: .failedCreation, disposal: .purge, node: node, requestID: $0
            ).operation
        }
    }

    func remove(_ id: ImageID) async throws {
        try await remove { try await repositories.images.requestRemoval(id, node: node, requestID: $0).operation }
    }

    func remove(_ id: KernelID) async throws {
        try await remove { try await repositories.kernels.requestRemoval(id, node: node, requestID: $0).operation }
    }

    /// Errors: ``ErrorCode/unsupported``.
    func check(_ architecture: Architecture) throws(CoveyError) {
        let here = context.settings.architecture
        guard architecture != here else { return }
        throw CoveyError(.unsupported, "the backup is for \(architecture.rawValue), but this node is \(here.rawValue)")
    }

    /// Errors: what ``addVolume(_:in:as:id:)`` would meet, apart from the quota.
    func check(_ volume: BackupVolume) throws(CoveyError) {
        try Caller.acting.require(Permission(.volume, .create), in: tenant, for: "restoring a volume")
        try Names.check(volume.name, kind: "volume")
        try context.validation.check(volumeLabels: volume.labels)
        _ = try context.validation.volumeSize(volume.size)
    }

    /// Waits for a removal, given its request id. What is gone already is no error.
    private func remove(_ request: (String) async throws -> Operation) async throws {
        _ = try await ifFound { try await context.finish(request(context.requestID("")), within: .seconds(300)) }
    }
}

extension ServiceContext {
    /// Asks until there is a result. Errors: ``ErrorCode/deadline``.
    func poll<T: Sendable>(_ what: String, within limit: Duration, _ find: @escaping @Sendable () async throws -> T?)
        async throws -> T
    {
        try await withDeadline(limit, what) {
            while true {
                if let found = try await find() { return found }
                // It polls, since a result may depend on several records, or on the removal of one.
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }
}
