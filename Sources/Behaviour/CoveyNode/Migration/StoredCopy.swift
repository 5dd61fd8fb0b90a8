internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc

/// A node's copy of the files of another node's VM or volume. All of its methods block.
///
/// A transfer is written to `ID.new`, becomes durable as `ID.next`, and is then applied to `ID`, which can be repeated.
struct StoredCopy: Sendable {
    struct Manifest: Codable, Sendable {
        struct File: Codable, Sendable {
            let name: String
            let size: Int64
            /// What an incremental transfer replaces.
            var changed: [Range<Int64>] = []
        }

        let header: CopyHeader
        var files: [File] = []
    }

    /// The complete copy.
    let path: String
    var staging: String { "\(path).new" }
    /// The copy of a live migration. It must not replace a replica, which a failover may still need.
    var live: StoredCopy { StoredCopy(path: "\(path).live") }
    private var next: String { "\(path).next" }

    /// Applies a durable transfer. Returns the header of the complete copy; nil if there is none, or it is damaged.
    func settle() throws -> CopyHeader? {
        guard fileExists(Self.manifestPath(in: next)) else { return try complete()?.header }
        // Part of a damaged transfer may have been applied. Both stay until a full transfer replaces them.
        guard let manifest = try Self.intactManifest(in: next) else { return nil }
        if manifest.header.base == nil {
            try remove(path)
            try check("rename", path) { rename(next, path) }
        } else if let present = try complete() {
            for file in manifest.files { try apply(file) }
            let files = present.files.map { old in
                Manifest.File(name: old.name, size: manifest.files.first { $0.name == old.name }?.size ?? old.size)
            }
            try Self.write(Manifest(header: manifest.header, files: files), in: path)
        }
        try remove(next)
        return try complete()?.header
    }

    /// Errors: ``ErrorCode/notFound`` if there is no complete copy; ``ErrorCode/conflict`` if it is another one.
    func require(_ id: String) throws {
        guard let present = try settle() else { throw CoveyError(.notFound, "the other node has lost the replica") }
        guard present.id == id else {
            throw CoveyError(.conflict, "the other node lacks the copy that these changes apply to")
        }
    }

    /// The manifest of the complete copy; nil if there is none, or it is damaged.
    func complete() throws -> Manifest? { try Self.intactManifest(in: path) }

    /// The paths of the complete copy's disks, by their names.
    func disks() throws -> [String: String] {
        let names = try complete()?.files.map(\.name).filter { !$0.hasPrefix(CopyName.files) } ?? []
        return Dictionary(names.map { ($0, "\(path)/\($0)") }) { first, _ in first }
    }

    /// The digest of the image below the root disk, also of a damaged copy; nil without a readable manifest.
    func imageDigest() throws -> String? { try Self.manifest(in: path)?.header.imageDigest }

    /// Makes what is staged durable, and applies it. Its files must have been synced.
    func commit(_ manifest: Manifest) throws {
        try Self.write(manifest, in: staging)
        try syncFolders(below: staging)
        // This also removes what an interrupted removal has left.
        _ = try settle()
        try remove(next)
        try check("rename", next) { rename(staging, next) }
        try syncFolder(parentFolder(path))
        _ = try settle()
    }

    /// Makes hard links to files a complete copy.
    func commit(_ header: CopyHeader, linking files: [(name: String, path: String)]) throws {
        try removeTree(staging)
        try makeFolder(staging)
        var manifest = Manifest(header: header)
        for file in files {
            try check("link", file.path) { link(file.path, "\(staging)/\(file.name)") }
            manifest.files.append(Manifest.File(name: file.name, size: try FileFacts(file.path).size))
        }
        try commit(manifest)
    }

    func remove(_: DeletionGate.Pass) throws { for directory in [next, path, staging] { try remove(directory) } }

    /// The manifest goes first: without it a directory counts as missing.
    private func remove(_ directory: String) throws {
        if fileExists(directory) {
            try removeFile(Self.manifestPath(in: directory))
            try syncFolder(directory)
            try removeTree(directory)
        }
        try syncFolder(parentFolder(directory))
    }

    private func apply(_ file: Manifest.File) throws {
        let source = try openFile("\(next)/\(file.name)", [.readOnly, .noFollow])
        let target = try openFile("\(path)/\(file.name)", [.writeOnly, .noFollow])
        try check("ftruncate", file.name) { ftruncate(target.raw, off_t(file.size)) }
        for range in file.changed {
            for offset in stride(from: range.lowerBound, to: range.upperBound, by: Int(SparseFile.chunk)) {
                let count = Int(min(SparseFile.chunk, range.upperBound - offset))
                try SparseFile.write(
                    try SparseFile.read(source.raw, at: offset, count: count), to: target.raw, at: offset)
            }
        }
        try check("fsync", file.name) { fsync(target.raw) }
    }

    private static func manifestPath(in directory: String) -> String { "\(directory)/copy.json" }

    /// Nil if it is missing or cannot be decoded.
    private static func manifest(in directory: String) throws -> Manifest? {
        guard fileExists(manifestPath(in: directory)) else { return nil }
        let bytes = try readFile(manifestPath(in: directory), limit: 1 << 30)
        return try? JSONDecoder().decode(Manifest.self, from: Data(bytes))
    }

    /// Nil also if a file is missing, or a disk is truncated. Release 0.3.0 did not record that a disk had grown.
    private static func intactManifest(in directory: String) throws -> Manifest? {
        guard let manifest = try manifest(in: directory) else { return nil }
        for file in manifest.files {
            let path = "\(directory)/\(file.name)"
            guard fileExists(path) else { return nil }
            if !file.name.hasPrefix(CopyName.files), try FileFacts(path).size < file.size { return nil }
        }
        return manifest
    }

    private static func write(_ manifest: Manifest, in directory: String) throws {
        try writeFileAtomically(manifestPath(in: directory), Array(try JSONEncoder().encode(manifest)))
    }
}
