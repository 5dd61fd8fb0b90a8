import CoveyModel
import CoveyStorage
import CoveySystem
import CoveyTesting

/// Simulated images and kernels, each of which is an empty directory on the nodes that have it.
struct DirectoryArtifacts: ImageLibrary, KernelLibrary, ImageRemover, KernelRemover, ArtifactFetcher {
    let base: SimulatedArtifacts
    /// The node's directory. Those of the other nodes are beside it.
    let root: String

    func path(_ id: ImageID) -> String { "\(root)/images/\(id)" }
    func path(_ id: KernelID) -> String { "\(root)/kernels/\(id)" }

    func build(_ id: ImageID, from source: ImageSpec.Source, progress: @escaping ProgressHandler) async throws
        -> StoredImage
    {
        _ = try await base.build(id, from: source, progress: progress)
        try makeFolder(path(id))
        return try await image(id)
    }

    func make(_ id: ImageID, from material: ImageMaterial, progress: @escaping ProgressHandler) async throws
        -> StoredImage
    {
        try await build(id, from: .builtIn, progress: progress)
    }

    func importKernel(_ id: KernelID, from source: KernelSource, progress: @escaping ProgressHandler) async throws
        -> StoredKernel
    {
        try makeFolder(path(id))
        return try await kernel(id)
    }

    func image(_ id: ImageID) async throws -> StoredImage {
        guard fileExists(path(id)) else { throw CoveyError.notFound("image", "\(id)") }
        return try await base.image(id)
    }

    func kernel(_ id: KernelID) async throws -> StoredKernel {
        guard fileExists(path(id)) else { throw CoveyError.notFound("kernel", "\(id)") }
        return try await base.kernel(id)
    }

    func fetch(_ artifact: ArtifactID, digest: String?, owner: NodeID?, progress: @escaping TransferProgress) throws {
        let target =
            switch artifact {
            case .image(let id): path(id)
            case .kernel(let id): path(id)
            }
        let cluster = parentFolder(root)
        guard try listFolder(cluster).contains(where: { fileExists("\(cluster)/\($0)\(target.dropFirst(root.count))") })
        else { throw CoveyError(.unavailable, "no other node can provide it") }
        try makeFolder(target)
    }

    func pack(_ id: ImageID, if isUnused: @Sendable () async throws -> Bool) {}
    func imagePaths() throws -> [ImageID: String] { try paths(in: "\(root)/images") }
    func kernelPaths() throws -> [KernelID: String] { try paths(in: "\(root)/kernels") }
    func remove(_ id: ImageID) throws { try removeTree(path(id)) }
    func remove(_ id: KernelID) throws { try removeTree(path(id)) }
    func sweep(keeping: Set<ImageID>) throws -> [String] { try sweep(imagePaths(), keeping) }
    func sweep(keeping: Set<KernelID>) throws -> [String] { try sweep(kernelPaths(), keeping) }
    func link(_ id: ImageID, to source: ImageID) throws -> StoredImage {
        throw CoveyError(.unsupported, "not in a test")
    }
    func collect() {}
    func release(_ source: ImageSpec.Source) {}

    func flatten(_ disk: RootDisk, over image: StoredImage, to path: String, vm: String) async throws {
        try await base.flatten(disk, over: image, to: path, vm: vm)
    }

    func usage(without: Set<ImageID>, awaited: Bool) async throws -> ImageUsage {
        try await base.usage(without: without, awaited: awaited)
    }

    private func paths<Subject>(in directory: String) throws -> [Identifier<Subject>: String] {
        let ids = fileExists(directory) ? try listFolder(directory).compactMap { Identifier<Subject>($0) } : []
        return Dictionary(uniqueKeysWithValues: ids.map { ($0, "\(directory)/\($0)") })
    }

    private func sweep<ID>(_ paths: [ID: String], _ keeping: Set<ID>) throws -> [String] {
        let removed = paths.filter { !keeping.contains($0.key) }.map(\.value)
        for path in removed { try removeTree(path) }
        return removed
    }
}
