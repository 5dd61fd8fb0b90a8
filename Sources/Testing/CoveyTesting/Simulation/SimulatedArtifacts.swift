package import CoveyModel
package import CoveyStorage
internal import CoveySystem

/// Images, kernels and disks of a simulated host: names instead of bytes.
package struct SimulatedArtifacts: ImageLibrary, KernelLibrary, LayeringDiskStore, MachineDiskStore, ImageRemover,
    KernelRemover, DiskRemover, LayerRemover
{
    private let host: SimulatedHost
    private let tools: String

    /// The artifacts of a host. `tools` is the tools disk of every kernel, which is a file where memory is kept.
    package init(_ host: SimulatedHost, tools: String = "/simulated/tools") {
        self.host = host
        self.tools = tools
    }

    private var stored: StoredImage {
        StoredImage(
            digest: "sha256:0", path: tools, size: .mebibytes(1), allocated: .mebibytes(1),
            configuration: ImageConfiguration(command: ["sleep"]))
    }

    package func build(
        _ id: ImageID, from source: ImageSpec.Source, progress: @escaping ProgressHandler
    ) async throws -> StoredImage {
        try host.check("image")
        return stored
    }

    package func make(
        _ id: ImageID, from material: ImageMaterial, progress: @escaping ProgressHandler
    ) async throws -> StoredImage {
        try host.check("image")
        if case .disk = material { await host.passCopy() }
        return stored
    }

    package func flatten(_ disk: RootDisk, over image: StoredImage, to path: String, vm: String) async throws {
        try host.check("flatten")
        let source = try await layers(at: disk.path).first.map { "\($0).raw" } ?? disk.path
        try writeFileAtomically(path, try readFile(source, limit: 1 << 20))
    }

    package func image(_ id: ImageID) async throws -> StoredImage { stored }

    package func link(_ id: ImageID, to source: ImageID) async throws -> StoredImage {
        try host.check("image")
        return stored
    }

    package func usage(without: Set<ImageID>, awaited: Bool) async throws -> ImageUsage {
        ImageUsage(
            images: DiskUsage(kind: .images), blobs: DiskUsage(kind: .blobs),
            items: without.map { PrunedItem(kind: .image, name: "\($0)", freed: .mebibytes(1)) })
    }

    package func collect() async throws {}

    package func pack(_ id: ImageID, if isUnused: @Sendable () async throws -> Bool) async throws {}

    package func imagePaths() async throws -> [ImageID: String] { [:] }

    package func remove(_ id: ImageID) async throws {}

    package func release(_ source: ImageSpec.Source) async throws {}

    package func sweep(keeping: Set<ImageID>) async throws -> [String] { [] }

    package func importKernel(
        _ id: KernelID, from source: KernelSource, progress: @escaping ProgressHandler
    ) async throws -> StoredKernel {
        try host.check("kernel")
        return try await kernel(id)
    }

    package func kernel(_ id: KernelID) async throws -> StoredKernel {
        StoredKernel(
            release: "6.1.0-simulated", digest: "sha256:1", payload: "none", modules: 0,
            drivers: [KernelDriver(name: "virtio_pci", presence: .module)], elf: tools,
            initramfs: tools, tools: tools, allocated: .mebibytes(1))
    }

    package func kernelPaths() async throws -> [KernelID: String] { [:] }

    package func remove(_ id: KernelID) async throws {}

    package func sweep(keeping: Set<KernelID>) async throws -> [String] { [] }

    package func create(at path: String, over image: StoredImage, size: ByteCount?) async throws -> RootDisk {
        try host.check("disk")
        try makeFolder(parentFolder(path))
        _ = try openFile(path, [.writeOnly, .create])
        return RootDisk(strategy: .copy, path: path, format: .raw)
    }

    package func provision(at path: String, over image: StoredImage, size: ByteCount?, for driver: DriverName)
        async throws -> RootDisk
    {
        try await create(at: path, over: image, size: size)
    }

    package func install(_ file: String, at path: String, imageDigest: String) async throws {
        try host.check("install")
        try writeFileAtomically(path, try readFile(file, limit: 1 << 20))
    }

    package func capacity(at path: String, over image: StoredImage) async throws -> ByteCount? {
        fileExists(path) ? image.size : nil
    }

    package func copy(from source: String, to path: String, over image: StoredImage) async throws {
        try host.check("copy")
        await host.passCopy()
        guard fileExists(source) else { return }
        let content = try readFile(source, limit: 1 << 20)
        try makeFolder(parentFolder(path))
        try writeFileAtomically(path, content)
    }

    package func release(at path: String) async throws {}

    package func remove(at path: String) async throws {
        try removeFile(path)
        try removeFile("\(path).layers")
    }

    package func replace(at path: String, byRawFile file: String, over image: StoredImage) async throws {
        try await install(file, at: path, imageDigest: image.digest)
        try removeFile(file)
    }

    package func growDevice(at path: String, over image: StoredImage, to size: ByteCount) async throws {}

    package func canLayer(at path: String, for driver: DriverName) async throws -> Bool {
        try host.check("layers")
        return driver == .qemu
    }

    package func putLayer(at path: String, as layer: String, over image: StoredImage) async throws -> RootDisk {
        try host.check("layer")
        let below = try await layers(at: path)
        try writeFileAtomically("\(layer).raw", try readFile(path, limit: 1 << 20))
        try writeFileAtomically("\(path).layers", Array(([layer] + below).joined(separator: "\n").utf8))
        return RootDisk(strategy: .copy, path: path, format: .raw)
    }

    /// A disk has no overlay while the call `overlay` is set to fail.
    package func overlaySize(at path: String) async throws -> ByteCount? {
        (try? host.check("overlay")) == nil ? nil : ByteCount(try FileFacts(path).size)
    }

    package func branch(_ source: String, to path: String, as layer: String, over image: StoredImage) async throws {
        try await share(source, with: path, over: image)
        try writeFileAtomically(path, try readFile(source, limit: 1 << 20))
        _ = try await putLayer(at: path, as: layer, over: image)
    }

    package func share(_ source: String, with path: String, over image: StoredImage) async throws {
        let below = try await layers(at: source)
        try makeFolder(parentFolder(path))
        try writeFileAtomically("\(path).layers", Array(below.joined(separator: "\n").utf8))
        _ = try openFile(path, [.writeOnly, .create])
    }

    package func adopt(_ file: String, at path: String, as layer: String) async throws {
        try host.check("layer")
        try writeFileAtomically("\(layer).raw", try readFile(file, limit: 1 << 20))
        try removeFile(file)
        try writeFileAtomically("\(path).layers", Array(layer.utf8))
        _ = try openFile(path, [.writeOnly, .create])
    }

    package func layers(at path: String) async throws -> [String] {
        guard fileExists("\(path).layers") else { return [] }
        return try readText("\(path).layers").split(separator: "\n").map { String($0) }
    }

    package func referencedLayers(at path: String, in directory: String) async throws -> Set<String> {
        Set(try await layers(at: path).map { String($0.dropFirst(directory.count + 1)) })
    }

    package func verify(at path: String, over image: StoredImage) async throws { try host.check("verify") }

    package func dropLayer(_ layer: String) async throws { try removeFile("\(layer).raw") }

    package func depth(at path: String) async throws -> Int { try await needed(path).count }

    /// A merged layer is one that says what it stands on.
    package func mergeLayers(at path: String, from layer: String) async throws {
        try host.check("merge")
        let layers = try await needed(path).drop { $0 != layer }
        guard layers.count > 2, let newest = layers.first, let oldest = layers.last else { return }
        try writeFileAtomically("\(newest).raw", Array(oldest.utf8))
    }

    package func shortenLayers(at path: String) async throws -> Int {
        let needed = try await needed(path)
        if !needed.isEmpty { try writeFileAtomically("\(path).layers", Array(needed.joined(separator: "\n").utf8)) }
        return needed.count
    }

    private func needed(_ path: String) async throws -> [String] {
        let all = try await layers(at: path)
        var (kept, index): ([String], Int) = ([], 0)
        while index < all.count {
            let below = try readText("\(all[index]).raw")
            kept.append(all[index])
            index = all[(index + 1)...].firstIndex(of: below) ?? index + 1
        }
        return kept
    }
}
