package import CoveyModel
internal import CoveySystem
internal import Glibc

/// Exports volumes as single files, and prepares uploaded files for the ``VolumeController``.
package struct VolumeTransfer: Sendable {
    private static let archive = ExportArchive<VolumeManifest>(
        noun: "volume", title: "an exported volume", version: VolumeManifest.currentVersion)
    private static let entry = "volume.img"
    /// A client that has stopped reading must not keep the volume's VM from starting for longer.
    private static let stallLimit = Duration.seconds(300)

    let node: NodeContext
    let reader: VolumeReader
    let spool: UploadSpool

    /// Sends a volume as of one instant; `output` is awaited.
    package func export(_ volume: Volume, output: @escaping @Sendable ([UInt8]) async throws -> Void) async throws {
        let manifest = VolumeManifest(name: volume.metadata.name, format: volume.spec.format)
        try await reader.withContent(of: volume.metadata.id) { content in
            try await withStallLimit(Self.stallLimit, "the export of volume \(manifest.name)") { progressed in
                try await Self.archive.send(manifest, [(Self.entry, content.path)], node.pool) { bytes in
                    try await output(bytes)
                    progressed()
                }
            }
        }
    }

    /// Turns an upload into a raw file in its directory. Returns its manifest, which has no name for an image, and size.
    ///
    /// - Parameter isImage: Whether the upload is a raw file already.
    /// - Throws: ``ErrorCode/invalid`` for another kind of file, ``ErrorCode/corrupt`` for one that is cut off or changed,
    ///   ``ErrorCode/exhausted`` on a full disk.
    package func unpack(_ upload: String, isImage: Bool) async throws -> (manifest: VolumeManifest, size: ByteCount) {
        let path = spool.path(upload)
        let directory = spool.directory(upload)
        let target = "\(directory)/\(Self.entry)"
        return try await node.pool.run { cancellation in
            let manifest: VolumeManifest
            if isImage {
                manifest = VolumeManifest(name: "", format: try Self.format(ofImage: path))
                try check("rename", path) { rename(path, target) }
            } else {
                manifest = try Self.archive.manifest(of: path)
                try requireRoom(forCopyOf: [path], in: directory, "importing a volume")
                try Self.archive.unpack(path, [Self.entry], into: directory, cancellation)
                try removeFile(path)
            }
            return (manifest, ByteCount(try FileFacts(target).size))
        }
    }

    /// The raw file that ``unpack(_:isImage:)`` has left for a ``VolumeSpec/upload``.
    func unpacked(_ token: String) -> String { "\(spool.directory(UploadSpool.prefix + token))/\(Self.entry)" }

    /// Removes an upload. Idempotent.
    func discard(_ token: String) async throws {
        try await node.pool.run { try removeTree(parentFolder(unpacked(token))) }
    }

    /// Recognizes ext4 by the magic number of its superblock (the kernel's Documentation/filesystems/ext4/super.rst).
    private static func format(ofImage path: String) throws -> VolumeFormat {
        let file = try openFile(path, .readOnly)
        let head = try SparseFile.read(file.raw, at: 0, count: 2048)
        if head.starts(with: Array("covey-volume.json".utf8)) {
            throw CoveyError(.invalid, "the file is an exported volume, not a disk image", remedy: "omit --image")
        }
        if head.starts(with: Array("QFI".utf8) + [0xFB]) {
            throw CoveyError(
                .invalid, "the file is a qcow2 image", remedy: "convert it first: qemu-img convert -O raw FILE RAW")
        }
        return head.dropFirst(0x438).starts(with: [0x53, 0xEF]) ? .ext4 : .raw
    }
}
