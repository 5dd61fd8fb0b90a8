package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Root disks by the strategy that works best on this node. A disk that is there stays what it is.
package struct RootDisks: MachineDiskStore, RootDiskStore {
    private let overlay = OverlayDisks()
    private let shared = FileDisks(.shared)
    private let copied = FileDisks(.sparse)
    private let mapped: MappedDisks
    let layered = LayeredDisks()
    /// Merges layers; nil where nobody does.
    let merger: (any LayerMerger)?
    private let patches: GrowthPatchCache?
    private let pool = BlockingPool("covey-disks")
    /// How new disks are made.
    package let strategy: DiskStrategy
    /// Whether a driver that cannot open a disk of that strategy may get a mapped one.
    private let hasDeviceMapper: Bool

    /// A store of an instance that makes new disks by one strategy. Without `patches`, guests grow their file systems.
    package init(
        _ strategy: DiskStrategy, instance: InstanceID, hasDeviceMapper: Bool = false, merger: (any LayerMerger)? = nil,
        patches: GrowthPatchCache? = nil
    ) {
        self.patches = patches
        self.strategy = strategy
        self.hasDeviceMapper = hasDeviceMapper
        self.merger = merger
        mapped = MappedDisks(instance)
    }

    /// The store of one strategy.
    package func store(_ strategy: DiskStrategy) -> any RootDiskStore {
        switch strategy {
        case .reflink: shared
        case .qcow2: overlay
        case .deviceMapper: mapped
        case .copy: copied
        }
    }

    package func create(at path: String, over image: StoredImage, size: ByteCount?) async throws -> RootDisk {
        let strategy = present(path) ?? strategy
        do {
            if try await layered.stack(at: path) != nil {
                return try await layered.open(path, over: image, size: size)
            }
            return try await store(strategy).create(at: path, over: image, size: size)
        } catch {
            throw CoveyError.wrapping(error, "root disk \(path) (\(strategy.rawValue)) cannot be created")
        }
    }

    package func provision(at path: String, over image: StoredImage, size: ByteCount?, for driver: DriverName)
        async throws -> RootDisk
    {
        if let capacity = try await capacity(at: path, over: image) {
            return try await create(at: path, over: image, size: size.map { max($0, capacity) })
        }
        // What an interrupted attempt left.
        if present(path) != nil || fileExists(RootDisks.marker(path)) { try await remove(at: path) }
        let strategy = strategy.usable(by: driver, hasDeviceMapper: hasDeviceMapper)
        let size = size ?? max(image.size, .defaultRootDisk)
        var patch = GrowthPatch()
        if let patches, size >= .defaultRootDisk, image.size < .defaultRootDisk {
            patch = try await patches.patch(for: image)
        }
        do {
            if strategy == .qcow2 { return try await overlay.create(at: path, over: image, size: size, patch: patch) }
            return try await createRaw(at: path, over: image, size: size, in: store(strategy), patch)
        } catch {
            throw CoveyError.wrapping(error, "root disk \(path) (\(strategy.rawValue)) cannot be created")
        }
    }

    private func createRaw(
        at path: String, over image: StoredImage, size: ByteCount, in store: any RootDiskStore, _ patch: GrowthPatch
    ) async throws -> RootDisk {
        if patch.blocks.isEmpty { return try await store.create(at: path, over: image, size: size) }
        let marker = RootDisks.marker(path)
        try await pool.run { @Sendable () throws in try writeFileAtomically(marker, []) }
        let disk = try await store.create(at: path, over: image, size: size)
        try await pool.run { @Sendable () throws in
            try patch.apply(to: disk.path)
            try removeFile(marker)
            try syncFolder(parentFolder(marker))
        }
        return disk
    }

    /// While this file exists, a raw disk may be half patched and counts as missing.
    private static func marker(_ path: String) -> String { "\(path).incomplete" }

    package func install(_ file: String, at path: String, imageDigest: String) async throws {
        try await remove(at: path)
        try await pool.run { @Sendable () throws in
            let target = FileDisks.file(path)
            try OriginNote(of: target).write(digest: imageDigest)
            try check("link", target) { link(file, target) }
            try syncFolder(parentFolder(target))
        }
    }

    package func growDevice(at path: String, over image: StoredImage, to size: ByteCount) async throws {
        guard present(path) == .deviceMapper, try await layered.stack(at: path) == nil else { return }
        _ = try await create(at: path, over: image, size: size)
    }

    package func capacity(at path: String, over image: StoredImage) async throws -> ByteCount? {
        if try await layered.stack(at: path) != nil {
            return try await size(of: try await create(at: path, over: image, size: nil), over: image)
        }
        return try await pool.run { @Sendable () throws -> ByteCount? in
            switch present(path) {
            case nil: return nil
            case .qcow2: return try OverlayDisks.present(OverlayDisks.file(path), over: image)?.size
            case .reflink, .copy: return try FileDisks.present(FileDisks.file(path), over: image).map { ByteCount($0) }
            case .deviceMapper:
                let files = MappedFiles(path)
                return try files.present(over: image) ? ByteCount(files.grown(to: nil, over: image)) : nil
            }
        }
    }

    package func copy(from source: String, to path: String, over image: StoredImage) async throws {
        if try await layered.stack(at: source) != nil { return try await layered.copy(from: source, to: path) }
        guard let strategy = present(source) else { return }
        do {
            try await store(strategy).copy(from: source, to: path, over: image)
        } catch {
            throw CoveyError.wrapping(error, "root disk \(path) (\(strategy.rawValue)) cannot be copied")
        }
    }

    package func release(at path: String) async throws {
        do {
            try await mapped.release(at: path)
        } catch {
            throw CoveyError.wrapping(error, "root disk \(path) cannot be released")
        }
    }

    package func remove(at path: String) async throws {
        do {
            try await layered.remove(at: path)
            for strategy in DiskStrategy.allCases { try await store(strategy).remove(at: path) }
            try await pool.run { @Sendable () throws in try removeFile(RootDisks.marker(path)) }
        } catch {
            throw CoveyError.wrapping(error, "root disk \(path) cannot be removed")
        }
    }

    /// How the disk that is there was made; shared and copied files are the same from then on.
    func present(_ path: String) -> DiskStrategy? {
        if fileExists(RootDisks.marker(path)) { return nil }
        if fileExists(OverlayDisks.file(path)) { return .qcow2 }
        if fileExists(FileDisks.file(path)) { return strategy == .reflink ? .reflink : .copy }
        if fileExists(MappedFiles(path).changes) { return .deviceMapper }
        return nil
    }
}
