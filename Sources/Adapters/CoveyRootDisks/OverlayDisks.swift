package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Root disks as qcow2 overlays over the image's file, on every file system; QEMU alone reads them.
package struct OverlayDisks: RootDiskStore {
    private let pool = BlockingPool("covey-disks")

    /// A store; the callers say where each disk lies.
    package init() {}

    package func create(at path: String, over image: StoredImage, size: ByteCount?) async throws -> RootDisk {
        try await create(at: path, over: image, size: size, patch: GrowthPatch())
    }

    /// As ``create(at:over:size:)``; a new overlay starts with a patch applied.
    func create(at path: String, over image: StoredImage, size: ByteCount?, patch: GrowthPatch) async throws -> RootDisk
    {
        guard image.path.hasPrefix("/"), image.path.utf8.count <= 1023 else {
            throw CoveyError(
                .invalid, "the image's path is not absolute or longer than 1023 bytes",
                remedy: "give the daemon a shorter --root")
        }
        let wanted = try DiskSize(size, over: image)
        let file = OverlayDisks.file(path)
        return try await pool.run { @Sendable () throws -> RootDisk in
            if let present = try OverlayDisks.present(file, over: image) {
                if let growth = try DiskSize.growth(from: present.size.bytes, to: size, over: image) {
                    try OverlayDisks.grow(file, present, to: growth)
                }
            } else {
                var overlay = Qcow2Overlay(size: ByteCount(wanted.bytes), backing: image.path)
                if !patch.blocks.isEmpty {
                    overlay.content = try patch.clusters(of: Qcow2Overlay.cluster, over: image.path)
                }
                try OverlayDisks.write(overlay, to: file)
            }
            return RootDisk(strategy: .qcow2, path: file, format: .qcow2, backing: image.path)
        }
    }

    package func copy(from source: String, to path: String, over image: StoredImage) async throws {
        let (from, file) = (OverlayDisks.file(source), OverlayDisks.file(path))
        try await pool.copying { given in
            guard try OverlayDisks.present(from, over: image) != nil else { return }
            let temporary = OverlayDisks.temporary(file)
            do {
                try FileCopy.copy(from, to: temporary) { given.isRaised }
                try check("rename", file) { rename(temporary, file) }
                try syncFolder(parentFolder(file))
            } catch {
                try removeFile(temporary)
                throw error
            }
        }
    }

    package func release(at path: String) async throws {}

    package func remove(at path: String) async throws {
        let file = OverlayDisks.file(path)
        try await pool.run { @Sendable () throws in
            try removeFile(OverlayDisks.temporary(file))
            try removeFile(file)
        }
    }

    /// Where the disk of a name lies.
    static func file(_ path: String) -> String { "\(path).qcow2" }

    private static func temporary(_ file: String) -> String { "\(file).new" }

    /// The overlay of this image that is there. An empty file holds nothing: it is what a power cut left.
    static func present(_ path: String, over image: StoredImage) throws -> Qcow2Overlay? {
        try present(path, over: image.path, ofAtLeast: image.size)
    }

    /// The overlay of this file, of at least a size, that is there.
    static func present(_ path: String, over below: String, ofAtLeast size: ByteCount) throws -> Qcow2Overlay? {
        guard fileExists(path) else { return nil }
        let file = try openFile(path, [.readOnly, .noFollow])
        let head = try readSome(file.raw, limit: 4096) ?? []
        if head.isEmpty { return nil }
        guard let found = head.withUnsafeBytes({ Qcow2Overlay(header: $0) }), found.size >= size,
            RootDisk.backing(found.backing, is: below)
        else { throw DiskSize.otherDisk }
        return found
    }

    /// The backing file in a qcow2 file's header; nil if it has none. Blocks.
    static func below(_ path: String) throws -> String? {
        let file = try openFile(path, [.readOnly, .noFollow])
        let head = try readSome(file.raw, limit: 4096) ?? []
        return head.withUnsafeBytes { Qcow2Overlay(header: $0)?.backing }
    }

    static func grow(_ path: String, _ overlay: Qcow2Overlay, to size: Int64) throws {
        guard let bytes = overlay.grownHeader(size: ByteCount(size)) else {
            throw CoveyError(
                .unsupported, "it cannot grow from \(overlay.size.rounded) to \(ByteCount(size).rounded)",
                remedy: "create a new VM with a disk of that size")
        }
        let file = try openFile(path, [.readWrite, .noFollow])
        // What lies behind the table is no entry: where QEMU has moved it, that may be anything.
        let tail = overlay.newEntries(size: ByteCount(size))
        try writeAll(file.raw, tail.bytes, at: tail.offset, path)
        try check("fdatasync", path) { fdatasync(file.raw) }
        try writeAll(file.raw, bytes, at: Qcow2Overlay.sizeOffset, path)
        try check("fdatasync", path) { fdatasync(file.raw) }
    }

    static func write(_ overlay: Qcow2Overlay, to path: String) throws {
        let layout = overlay.layout()
        let temporary = temporary(path)
        do {
            let file = try openFile(temporary, [.writeOnly, .create, .truncate, .noFollow])
            for part in layout.parts { try writeAll(file.raw, part.bytes, at: part.offset, temporary) }
            try check("ftruncate", temporary) { ftruncate(file.raw, off_t(layout.length)) }
            // A list that names it is durable at once.
            try check("fdatasync", temporary) { fdatasync(file.raw) }
            try file.close()
            try check("rename", path) { rename(temporary, path) }
        } catch {
            try removeFile(temporary)
            throw error
        }
    }
}
