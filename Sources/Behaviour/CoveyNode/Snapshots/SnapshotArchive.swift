internal import CoveyModel
internal import CoveySystem

/// The file of a snapshot: an ``ExportArchive`` of the whole root disk, the memory if there is any, and the volumes.
enum SnapshotArchive {
    /// The root disk, raw and with its holes.
    static let disk = "disk"
    private static let archive = ExportArchive<SnapshotManifest>(
        noun: "snapshot", title: "a VM snapshot", version: SnapshotManifest.currentVersion)

    /// The names of the files in it, in their order. Those of the memory are ``KeptMemory``'s.
    static func files(hasMemory: Bool, volumes: [SnapshotVolume] = []) -> [String] {
        [disk] + (hasMemory ? ["run.json", "state", "tools"] : []) + volumes.map { CopyName.volume($0.id) }
    }

    /// Sends a manifest and the files of a directory.
    static func send(
        _ manifest: SnapshotManifest, _ names: [String], in directory: String, _ pool: BlockingPool,
        output: @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        try await archive.send(manifest, names.map { ($0, "\(directory)/\($0)") }, pool, output: output)
    }

    /// See ``ExportArchive/manifest(of:)``.
    static func manifest(of path: String) throws -> SnapshotManifest { try archive.manifest(of: path) }

    /// See ``ExportArchive/unpack(_:_:into:_:sizes:)``.
    static func unpack(_ path: String, _ names: [String], into directory: String, _ cancellation: Cancellation) throws {
        try archive.unpack(path, names, into: directory, cancellation) { manifest in
            var sizes = [disk: manifest.disk]
            for volume in manifest.snapshot.status.volumes { sizes[CopyName.volume(volume.id)] = volume.size }
            return sizes
        }
    }
}
