internal import CoveyArchive
internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem

/// A backup's data: a tar archive of sparse files, which GNU tar can unpack too. All calls block.
struct BackupArchive: Sendable {
    static let root = "root.img"
    static let kernel = "vmlinux"
    /// The kernel's tools disk, which has its modules.
    static let modules = "tools.ext4"
    /// By its position in the manifest.
    static func volume(_ index: Int) -> String { "volume-\(index).img" }
    /// A tar archive itself.
    static func directory(_ index: Int) -> String { "directory-\(index).tar" }

    private static let chunk: Int64 = 1 << 20

    private let files: [PackedFile]

    /// Opens files that nobody writes to.
    init(_ files: [(name: String, path: String)], directories: [CopiedDirectories.Copy] = []) throws {
        self.files =
            try files.map { try PackedFile($0.path, as: $0.name) }
            + directories.enumerated().map { try PackedFile($1.file, parts: $1.parts, as: Self.directory($0)) }
    }

    /// The bytes of its files, without holes.
    var size: ByteCount { ByteCount(files.flatMap(\.entry.data).reduce(0) { $0 + $1.length }) }

    /// - Parameter progress: Gets how much of ``size`` is written.
    func write(to pipe: Int32, progress: (Int64) -> Void) throws {
        try writeFiles(to: pipe, progress: progress)
        try writeAll(pipe, TarHeader.end)
    }

    /// The same without the end of the archive.
    func writeFiles(to pipe: Int32, progress: (Int64) -> Void) throws {
        var done: Int64 = 0
        for file in files {
            try writeAll(pipe, TarHeader.bytes(file.entry))
            for piece in file.sources {
                var offset = piece.offset
                while offset < piece.offset + piece.length {
                    let limit = min(Self.chunk, piece.offset + piece.length - offset)
                    let count = try file.send(to: pipe, from: offset, limit: limit)
                    offset += count
                    done += count
                    progress(done)
                }
            }
            try writeAll(pipe, file.padding)
        }
    }

    /// A file that is taken from an archive.
    struct Wanted: Sendable {
        var path: String
        /// The lengths that it may have.
        var sizes: ClosedRange<Int64>
    }

    /// Reads an archive to its end, and writes and syncs the wanted files. Errors: ``ErrorCode/corrupt``.
    ///
    /// - Parameter progress: Gets the bytes that were read.
    static func read(_ wanted: [String: Wanted], from pipe: Int32, progress: @escaping (Int64) -> Void) throws {
        let reader = TarReader(pipe)
        reader.onProgress = progress
        var missing = wanted
        do {
            while let entry = try reader.next() {
                let name = String(decoding: entry.name, as: UTF8.self)
                guard entry.kind == .file, let target = missing.removeValue(forKey: name) else { continue }
                guard target.sizes.contains(entry.size) else { throw damaged("\(name) has the wrong size") }
                try reader.extract(entry, to: target.path)
            }
        } catch let error as CoveyError where error.code == .unavailable || error.code == .invalid {
            throw damaged(error.message)
        }
        if let name = missing.keys.min() { throw damaged("\(name) is missing") }
    }

    private static func damaged(_ what: String) -> CoveyError {
        CoveyError(.corrupt, "the backup's archive is damaged: \(what)", remedy: "use another backup")
    }
}

extension MachineHost {
    /// Errors: ``ErrorCode/unsupported`` for a host without one.
    func backupEngine() throws(CoveyError) -> any BackupEngine {
        guard let backups else { throw CoveyError(.unsupported, "this node has no backup engine") }
        return backups
    }

    /// Errors: ``ErrorCode/unsupported`` for a host without them.
    func hostDirectories() throws(CoveyError) -> any HostDirectories {
        guard let directories else { throw CoveyError(.unsupported, "this node cannot access host directories") }
        return directories
    }
}
