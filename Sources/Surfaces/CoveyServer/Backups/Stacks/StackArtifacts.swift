internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage

/// Finds the images and kernels of a stack's backup among the tenant's, and imports those that are missing.
struct StackArtifacts: Sendable {
    typealias Imported = (images: Set<ImageID>, kernels: Set<KernelID>)

    private static let largestImage = ByteCount.gibibytes(256)
    private static let buildLimit = Duration.seconds(3600)

    let archive: StackArchive
    private var source: BackupSource { archive.source }
    private var tenant: Tenant { source.tenant }
    private var repositories: Repositories { source.context.repositories }

    /// How many ``provide(for:)`` would import, and the names that they would get instead of their own.
    /// Errors: one is neither in the backup nor here.
    func survey(for specs: [MachineSpec]) async throws -> (imports: Int, notes: [String]) {
        var imports = 0
        var notes: [String] = []
        for entry in archive.manifest.images where specs.contains(where: { $0.imageID == entry.resource.metadata.id }) {
            try source.check(entry.resource.spec.architecture)
            guard entry.part != nil else { continue }
            let (name, present) = try await place(of: entry.resource)
            if present == nil { imports += 1 }
            guard name != entry.resource.metadata.name else { continue }
            notes.append("image \(entry.resource.metadata.name) is another one here; the stack gets its own as \(name)")
        }
        for entry in archive.manifest.kernels
        where entry.part != nil && specs.contains(where: { $0.nextKernelID == entry.resource.metadata.id }) {
            guard try await source.kernel(withDigest: entry.resource.status.digest) == nil else { continue }
            try Caller.acting.require(Permission(.kernel, .create), in: tenant, for: "restoring a kernel")
            imports += 1
        }
        for spec in specs where image(of: spec)?.part == nil && spec.image != ImageName.builtIn {
            guard try await ifFound({ try await repositories.images.visible(to: tenant, spec.image) }) == nil else {
                continue
            }
            throw CoveyError(
                .notFound, "image \(spec.image) was lost before the backup was made", remedy: "pull or build it again")
        }
        return (imports, notes)
    }

    /// The ids of a VM's image and kernel on this host. A kernel that the backup lacks is nil, and so the default.
    func provide(for spec: MachineSpec) async throws -> (image: ImageID, kernel: KernelID?) {
        var kernel: KernelID?
        if let entry = archive.manifest.kernels.first(where: { $0.resource.metadata.id == spec.nextKernelID }),
            let part = entry.part
        {
            kernel = try await provide(entry.resource, from: archive.part(part))
        }
        guard let entry = image(of: spec), let part = entry.part else {
            let context = source.context
            let image = try await MachineResolution(context)
                .image(named: spec.image, tenant: tenant, requestID: context.requestID(""))
            return (try await settled(image).metadata.id, kernel)
        }
        return (try await provide(entry.resource, from: archive.part(part)), kernel)
    }

    /// The backup's images and kernels that restores have imported.
    func imported() async throws -> Imported {
        let digests: [String?] =
            archive.manifest.images.map(\.resource.status.digest)
            + archive.manifest.kernels.map(\.resource.status.digest)
        func ids<Subject>(_ all: [Metadata<Subject>]) -> Set<Identifier<Subject>> {
            Set(all.filter { $0.labels[RestoredLabel.digest].map { digests.contains($0) } == true }.map(\.id))
        }
        return (
            ids(try await repositories.images.list(tenant).items.map(\.metadata)),
            ids(try await repositories.kernels.list(tenant).items.map(\.metadata))
        )
    }

    /// One that another VM has begun to use stays.
    func removeImported(since known: Imported) async throws {
        func unlessUsed(_ removal: () async throws -> Void) async throws {
            do { try await removal() } catch let error as CoveyError where error.code == .conflict {}
        }
        let now: Imported = try await imported()
        for id in now.images.subtracting(known.images) { try await unlessUsed { try await source.remove(id) } }
        for id in now.kernels.subtracting(known.kernels) { try await unlessUsed { try await source.remove(id) } }
    }

    private func image(of spec: MachineSpec) -> StackManifest.Entry<Image>? {
        archive.manifest.images.first { $0.resource.metadata.id == spec.imageID }
    }

    /// The name that an image has here, and what has that name: the same image, or an earlier attempt at it.
    private func place(of original: Image) async throws -> (name: String, present: Image?) {
        let digest = original.status.digest ?? ""
        let own = original.metadata.name
        for name in [own, "restored/\(Self.stem(of: own)):\(digest.suffix(12))"] {
            guard
                let present = try await repositories.images.visible(to: tenant).first(where: {
                    $0.metadata.name == name
                })
            else { return (name, nil) }
            let isSame =
                present.status.state == .ready && present.status.digest == digest
                && present.status.configuration == original.status.configuration
            let isRestored =
                present.metadata.labels[RestoredLabel.digest] == digest && present.metadata.tenant == "\(tenant)"
            if isSame || isRestored { return (name, present) }
        }
        throw CoveyError(.conflict, "another image is named \(own)", remedy: "remove it: covey image rm \(own)")
    }

    private func provide(_ original: Image, from part: StoredBackup) async throws -> ImageID {
        let (name, present) = try await place(of: original)
        if let present {
            let image = try await ifFound { try await settled(present) }
            if image?.status.state == .ready { return present.metadata.id }
            try await source.remove(present.metadata.id)
        }
        var labels = original.metadata.labels
        labels[RestoredLabel.digest] = original.status.digest
        if let origin = original.status.origin {
            labels[RestoredLabel.configurationDigest] = origin.configurationDigest
        } else if labels[RestoredLabel.contentKey] == nil {
            labels[RestoredLabel.contentKey] = original.contentKey
        }
        try source.context.validation.check(labels: labels)
        var selection = BackupSelection()
        selection.root = 0...Self.largestImage.bytes
        return try await source.withDisks(of: part, selection, stage: "restoring image \(name)") { spool in
            let made = try await source.requestImage(name, from: spool, original.status.configuration, labels: labels)
            try await source.context.finish(made.operation)
            return made.image.metadata.id
        }
    }

    private func provide(_ original: Kernel, from part: StoredBackup) async throws -> KernelID {
        let digest = original.status.digest ?? ""
        for attempt in try await repositories.kernels.list(tenant, labels: [RestoredLabel.digest: digest]).items {
            let id = attempt.metadata.id
            let state = try await source.context.poll("importing a kernel", within: Self.buildLimit) { [repositories] in
                let state = try await ifFound { try await repositories.kernels.get(id) }?.status.state ?? .deleting
                return state.isAwaited ? nil : state
            }
            if state != .ready { try await source.remove(id) }
        }
        if let same = try await source.kernel(withDigest: digest) { return same.metadata.id }
        let own = original.metadata.name
        let isTaken = try await repositories.kernels.visible(to: tenant).contains { $0.metadata.name == own }
        let name = isTaken ? "\(own)-\(digest.suffix(8))" : own
        return try await source.context.withSpool("vmlinux") { spool in
            try await source.withDisks(of: part, BackupSelection(), kernel: spool, stage: "restoring kernel \(name)") {
                _ in
            }
            let made = try await source.requestKernel(name, from: spool, labels: [RestoredLabel.digest: digest])
            try await source.context.finish(made.operation)
            return made.kernel.metadata.id
        }
    }

    /// The image once it is no longer being built.
    private func settled(_ image: Image) async throws -> Image {
        try await source.context.poll("building image \(image.metadata.name)", within: Self.buildLimit) {
            [repositories] in
            let current = try await repositories.images.get(image.metadata.id)
            return current.status.state.isAwaited ? nil : current
        }
    }

    private static func stem(of name: String) -> String {
        String(name.prefix { $0 != ":" }.lowercased().filter { $0.isLetter || $0.isNumber }.suffix(60))
    }
}

extension MachineSpec {
    /// The kernel of its next boot.
    fileprivate var nextKernelID: KernelID? { nextKernel?.id ?? kernelID }
}
