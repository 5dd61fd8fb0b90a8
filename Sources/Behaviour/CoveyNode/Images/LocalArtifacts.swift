internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import Logging

/// The image and kernel of a VM, on this node.
struct BootArtifacts: Sendable {
    let image: StoredImage
    let kernel: StoredKernel
    let configuration: ImageConfiguration
}

/// Finds images and kernels on this node, and copies or rebuilds here those that another node owns.
final class LocalArtifacts: Sendable {
    private let node: NodeContext
    private let repositories: Repositories
    private let images: any ImageLibrary
    private let kernels: any KernelLibrary
    private let builder: ArtifactBuilder
    private let spool: UploadSpool
    private let copies: ArtifactCopies
    private let fetcher: (any ArtifactFetcher)?

    init(
        _ node: NodeContext, repositories: Repositories, images: any ImageLibrary, kernels: any KernelLibrary,
        builder: ArtifactBuilder, spool: UploadSpool, copies: ArtifactCopies, fetcher: (any ArtifactFetcher)?
    ) {
        self.fetcher = fetcher
        self.node = node
        self.repositories = repositories
        self.images = images
        self.kernels = kernels
        self.builder = builder
        self.spool = spool
        self.copies = copies
    }

    var isInCluster: Bool { fetcher != nil }

    func imageConfiguration(of machine: VirtualMachine) async throws -> ImageConfiguration {
        guard let id = machine.spec.imageID else { return ImageConfiguration() }
        return try await repositories.images.get(id).status.configuration
    }

    /// Nil while the image or the kernel is being built; the workers are woken when that ends.
    func forBoot(of machine: VirtualMachine) async throws -> BootArtifacts? {
        guard let imageID = machine.spec.imageID, let kernelID = machine.spec.kernelID else {
            throw CoveyError(.internalError, "vm \(machine.metadata.name) has no image id or kernel id")
        }
        let image = try await repositories.images.get(imageID)
        // Its owner is about to refuse the removal, because this VM has it.
        if image.status.state == .deleting { return nil }
        let kernel = try await repositories.kernels.get(kernelID)
        for (state, error, reference) in [
            (image.status.state, image.status.lastError, ResourceReference("image", image.metadata.name)),
            (kernel.status.state, kernel.status.lastError, ResourceReference("kernel", kernel.metadata.name)),
        ] {
            switch state {
            case .ready: continue
            case .pending, .building: return nil
            case .failed:
                throw CoveyError(
                    .failure, "\(reference) \(error?.code == .notFound ? "is missing" : "failed to build")",
                    remedy: error?.remedy, resource: reference,
                    cause: error)
            case .deleting: throw CoveyError(.conflict, "\(reference) is being deleted", resource: reference)
            }
        }
        // Both are asked for before either is waited for.
        let (storedImage, storedKernel) = (try await local(image), try await local(kernel))
        guard let storedImage, let storedKernel else { return nil }
        return BootArtifacts(image: storedImage, kernel: storedKernel, configuration: image.status.configuration)
    }

    /// Fetches an image or kernel for good. Returns false until it is here. Errors: why it cannot be fetched.
    func obtain(_ artifact: ArtifactID) async throws -> Bool {
        func require(_ state: ArtifactState, _ what: String) throws {
            if state != .ready { throw CoveyError(.conflict, "\(what) is \(state.rawValue)", remedy: "try again") }
        }
        switch artifact {
        case .image(let id):
            let image = try await repositories.images.get(id)
            try require(image.status.state, "image \(image.metadata.name)")
            return try await local(image) != nil
        case .kernel(let id):
            let kernel = try await repositories.kernels.get(id)
            try require(kernel.status.state, "kernel \(kernel.metadata.name)")
            return try await local(kernel) != nil
        }
    }

    /// The same, and waits until it is here. Errors: also ``ErrorCode/deadline``.
    func wait(for artifact: ArtifactID) async throws {
        let deadline = node.clock.uptime() + .seconds(3600)
        while try await !obtain(artifact) {
            guard node.clock.uptime() < deadline else {
                throw CoveyError(.deadline, "an image or a kernel has not arrived from another node within an hour")
            }
            try await node.clock.sleep(.milliseconds(250))
        }
    }

    /// Whether this node looks after an image. One that nobody looks after is taken, where its content is here or still to
    /// come.
    func isMine(_ image: Image) async throws -> Bool {
        if let maker = image.status.node { return maker == node.id }
        if image.status.state == .ready, try await !isHere({ try await images.image(image.metadata.id) }) {
            return false
        }
        return try await repositories.images.claim(image.metadata.id, for: node.id).status.node == node.id
    }

    /// Whether this node looks after a kernel; as ``isMine(_:)-(Image)``.
    func isMine(_ kernel: Kernel) async throws -> Bool {
        if let maker = kernel.status.node { return maker == node.id }
        if kernel.status.state == .ready, try await !isHere({ try await kernels.kernel(kernel.metadata.id) }) {
            return false
        }
        return try await repositories.kernels.claim(kernel.metadata.id, for: node.id).status.node == node.id
    }

    /// An image that is ready, on this node; nil while it is being made here. Errors: ``ErrorCode/conflict`` where only
    /// another node has it.
    func local(_ image: Image) async throws -> StoredImage? {
        let id = image.metadata.id
        if image.status.node == node.id || image.status.node == nil && fetcher == nil {
            return try await images.image(id)
        }
        if let there = try await find(id) { return there }
        guard image.spec.isRepeatable || fetcher != nil else {
            throw try await elsewhere("image", image.metadata.name, image.status.node)
        }
        try copies.want("\(id)") { [self] in
            let reference = ResourceReference("image", image.metadata.name)
            guard
                try await fetch(
                    .image(id), reference, image.status.digest, image.status.node, canRebuild: image.spec.isRepeatable)
            else { return try await copy(image) }
            try await dropOrphan(id)
        }
        return nil
    }

    /// A kernel that is ready, on this node; as ``local(_:)-(Image)``.
    func local(_ kernel: Kernel) async throws -> StoredKernel? {
        let id = kernel.metadata.id
        if kernel.status.node == node.id || kernel.status.node == nil && fetcher == nil {
            return try await kernels.kernel(id)
        }
        if let there = try await find(id) { return there }
        guard kernel.spec.isRepeatable || fetcher != nil else {
            throw try await elsewhere("kernel", kernel.metadata.name, kernel.status.node)
        }
        try copies.want("\(id)") { [self] in
            let reference = ResourceReference("kernel", kernel.metadata.name)
            guard
                try await fetch(
                    .kernel(id), reference, kernel.status.digest, kernel.status.node,
                    canRebuild: kernel.spec.isRepeatable)
            else { return try await copy(kernel) }
            try await dropOrphan(id)
        }
        return nil
    }

    /// Copies it from another node. Returns false if it is to be rebuilt from its source instead.
    private func fetch(
        _ artifact: ArtifactID, _ reference: ResourceReference, _ digest: String?, _ owner: NodeID?, canRebuild: Bool
    ) async throws -> Bool {
        guard let fetcher else { return false }
        do {
            try await fetcher.fetch(artifact, digest: digest, owner: owner) { [board = copies.progress] done, total in
                let name = "fetch \(reference.kind)"
                board.report(
                    artifact.description,
                    OperationStage(name: name, state: .running, done: done, total: total, unit: "bytes"))
            }
        } catch let error as CoveyError {
            guard canRebuild else { throw error.with(context: "cannot fetch \(reference)") }
            node.logger.info(
                "rebuilding from the source", metadata: ["artifact": "\(reference)", "reason": "\(error)"])
            return false
        }
        return true
    }

    /// Whether something is here, whole or not.
    private func isHere<T>(_ look: () async throws -> T) async throws -> Bool {
        do { _ = try await look() } catch let error as CoveyError { return error.code != .notFound }
        return true
    }

    private func find(_ id: ImageID) async throws -> StoredImage? {
        try await ifFound { try await images.image(id) }
    }

    private func find(_ id: KernelID) async throws -> StoredKernel? {
        try await ifFound { try await kernels.kernel(id) }
    }

    private func copy(_ image: Image) async throws {
        let id = image.metadata.id
        var wanted = image
        wanted.spec.tagOf = nil
        if case .registry(var pull) = image.spec.source, let digest = image.status.origin?.manifestDigest {
            // The tag may mean another image by now.
            guard let digest = ContentDigest(digest) else {
                throw CoveyError(.corrupt, "image \(image.metadata.name) has an invalid manifest digest")
            }
            pull.reference = try ImageReference(pull.reference).pinned(to: digest).canonical
            pull.access = nil
            wanted.spec.source = .registry(pull: pull)
        }
        let stored = try await builder.makeImage(wanted) { _, _, _, _ in }
        try await spool.removeDownload(id)
        let isSame: Bool =
            switch image.spec.source {
            case .builtIn: true
            case .registry: stored.origin?.configurationDigest == image.status.origin?.configurationDigest
            case .catalog, .debian, .upload, .machine: stored.digest == image.status.digest
            }
        if isSame { return try await dropOrphan(id) }
        try await node.gate.discard(.image(id), because: .incomplete)
        throw try await changed("image", image.metadata.name, image.status.node)
    }

    private func copy(_ kernel: Kernel) async throws {
        let id = kernel.metadata.id
        if kernel.spec.source.hasPrefix(KernelSpec.imagePrefix),
            let bundle = ImageID(String(kernel.spec.source.dropFirst(KernelSpec.imagePrefix.count)))
        {
            let image = try await repositories.images.get(bundle)
            if try await find(bundle) == nil { try await copy(image) }
        }
        let stored = try await builder.importKernel(kernel) { _, _, _, _ in }
        try await spool.removeDownload(id)
        guard stored.digest == kernel.status.digest else {
            try await node.gate.discard(.kernel(id), because: .incomplete)
            throw try await changed("kernel", kernel.metadata.name, kernel.status.node)
        }
        try await dropOrphan(id)
    }

    private func dropOrphan(_ id: KernelID) async throws {
        do { _ = try await repositories.kernels.get(id) } catch let error as CoveyError where error.code == .notFound {
            try await node.gate.discard(.kernel(id), because: .incomplete)
            throw error
        }
    }

    /// A record that went while its copy was made takes the copy with it.
    private func dropOrphan(_ id: ImageID) async throws {
        do { _ = try await repositories.images.get(id) } catch let error as CoveyError where error.code == .notFound {
            try await node.gate.discard(.image(id), because: .incomplete)
            throw error
        }
    }

    private func elsewhere(_ kind: String, _ name: String, _ maker: NodeID?) async throws -> CoveyError {
        CoveyError.elsewhere(kind, name, node: try await repositories.nodes.name(of: maker))
    }

    private func changed(_ kind: String, _ name: String, _ maker: NodeID?) async throws -> CoveyError {
        let place = try await repositories.nodes.name(of: maker)
        return CoveyError(
            .conflict, "\(kind) \(name) was created on node \(place), and its source has changed since",
            remedy: "create it again on this node with another --name", resource: ResourceReference(kind, name))
    }
}
