internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyTelemetry

/// Builds images and imports kernels from registries, uploads, catalogs and VM disks.
final class ArtifactBuilder: Sendable {
    private let node: NodeContext
    private let spool: UploadSpool
    private let records: Images
    private let images: any ImageLibrary
    private let kernels: any KernelLibrary
    private let catalogs: any CatalogReader
    private let cloner: DiskCloner

    init(
        _ node: NodeContext, spool: UploadSpool, records: Images, images: any ImageLibrary, kernels: any KernelLibrary,
        catalogs: any CatalogReader, cloner: DiskCloner
    ) {
        self.node = node
        self.spool = spool
        self.records = records
        self.images = images
        self.kernels = kernels
        self.catalogs = catalogs
        self.cloner = cloner
    }

    /// Builds an image from its source.
    func makeImage(_ image: Image, _ progress: @escaping ProgressHandler) async throws -> StoredImage {
        let id = image.metadata.id
        if let source = image.spec.tagOf { return try await images.link(id, to: source) }
        return try await Instrument.imageTime.measure(image.spec.isPulled ? "registry" : "other") {
            try await make(image, progress)
        }
    }

    private func make(_ image: Image, _ progress: @escaping ProgressHandler) async throws -> StoredImage {
        let id = image.metadata.id
        switch image.spec.source {
        case .builtIn, .debian, .registry:
            return try await images.build(id, from: image.spec.source, progress: progress)
        case .upload(let name, let token, let choices):
            let path = spool.path("\(UploadSpool.prefix)\(token):\(name)")
            guard try await node.pool.run({ fileExists(path) }) else {
                throw CoveyError(
                    .unavailable, "the upload for image \(image.metadata.name) no longer exists",
                    remedy: "register it again", retryable: false)
            }
            let readable = try await records.list().items.filter {
                $0.metadata.tenant == image.metadata.tenant || $0.status.shared
            }
            let known = Set(readable.flatMap { $0.status.origin?.blobs ?? [] })
            return try await images.make(
                id, from: .file(path: path, name: name, choices: choices, known: known), progress: progress)
        case .machine(let machine, let name, let base):
            return try await cloner.promote(id, machine, name, base, progress)
        case .catalog(let catalog, let name, let insecure):
            let reference = CatalogReference(catalog: catalog, name: name, insecure: insecure)
            let text = reference.description
            let (entry, path) = try await fetch(
                reference, [.image, .bundle], image.spec.architecture, into: spool.downloadDirectory(id), progress)
            let material: ImageMaterial =
                switch entry.kind {
                case .bundle: .bundle(path: path, name: text)
                case .image, .kernel: .file(path: path, name: text, choices: ImageChoices())
                }
            return try await images.make(id, from: material, progress: progress)
        }
    }

    /// Imports a kernel from its source.
    func importKernel(_ kernel: Kernel, _ progress: @escaping ProgressHandler) async throws -> StoredKernel {
        let id = kernel.metadata.id
        // A restored record may predate the end of its import, and its source may be gone.
        if try await kernels.kernelPaths()[id] != nil, let imported = try? await kernels.kernel(id) { return imported }
        return try await kernels.importKernel(id, from: kernelSource(kernel, progress), progress: progress)
    }

    /// What a kernel is imported from; an entry of a catalog is fetched first, a bundle's image awaited.
    private func kernelSource(_ kernel: Kernel, _ progress: @escaping ProgressHandler) async throws -> KernelSource {
        let source = kernel.spec.source
        if source.hasPrefix(UploadSpool.prefix) {
            let path = spool.path(source)
            // The module tree that came with it, as a tar archive.
            let modules = "\(path).modules"
            return .file(path: path, modules: fileExists(modules) ? modules : nil)
        }
        for prefix in [KernelSpec.catalogPrefix, KernelSpec.insecurePrefix] where source.hasPrefix(prefix) {
            let reference = CatalogReference(
                String(source.dropFirst(prefix.count)), insecure: prefix == KernelSpec.insecurePrefix)
            let path = try await fetch(
                reference, [.kernel], kernel.spec.architecture, into: spool.downloadDirectory(kernel.metadata.id),
                progress)
            return .file(path: path.path, modules: nil)
        }
        if source.hasPrefix(KernelSpec.imagePrefix) {
            guard let id = ImageID(String(source.dropFirst(KernelSpec.imagePrefix.count))) else {
                throw CoveyError(.invalid, "kernel \(kernel.metadata.name) has an invalid source image id")
            }
            return .file(path: try await bundledKernel(of: id, name: kernel.metadata.name), modules: nil)
        }
        return .debian
    }

    /// Fetches an entry's file; the name of its path tells what it is where that matters.
    private func fetch(
        _ reference: CatalogReference, _ kinds: Set<CatalogEntry.Kind>, _ architecture: Architecture,
        into folder: String, _ progress: @escaping ProgressHandler
    ) async throws -> (entry: CatalogEntry, path: String) {
        progress("fetch", nil, nil, nil)
        let entry = try await catalogs.entries(
            of: reference.catalog.isEmpty ? nil : reference.catalog, insecure: reference.insecure
        ).find(reference, kinds: kinds, architecture: architecture)
        let last = entry.url.split(separator: "/").last ?? ""
        let safe = last.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.+~".contains($0)) }
            .drop { $0 == "." }.prefix(100)
        let path = "\(folder)/\(safe.isEmpty ? "file" : String(safe))"
        try await node.pool.run { try makeFolder(folder) }
        try await catalogs.fetch(entry, to: path, insecure: reference.insecure, progress: progress)
        return (entry, path)
    }

    /// What the kernel of a bundle is imported from, once its image is there.
    private func bundledKernel(of id: ImageID, name: String) async throws -> String {
        let gone = CoveyError(
            .failure, "the image bundled with kernel \(name) failed to build", remedy: "pull the bundle again")
        for try await _ in records.watch() {
            guard let image = try await ifFound({ try await records.get(id) }) else { throw gone }
            switch image.status.state {
            case .pending, .building: continue
            case .failed, .deleting: throw gone
            case .ready:
                guard let path = try await images.image(id).kernel else { throw gone }
                return path
            }
        }
        throw CancellationError()
    }
}
