internal import CoveyArchive
internal import CoveyModel
internal import CoveySystem
internal import Crypto
internal import FoundationEssentials
internal import Glibc

/// The file of a snapshot: a tar archive of a manifest, the whole root disk, where there is memory its files, and a digest
/// over all of them.
enum SnapshotArchive {
    /// The root disk, raw and with its holes.
    static let disk = "disk"
    private static let manifestName = "covey-snapshot.json"
    private static let digestName = "sha256"
    private static let piece: Int64 = 1 << 20
    private static let longestText: Int64 = 1 << 20
    /// The largest disk that a machine can have.
    private static let longestFile: Int64 = 64 << 40

    /// What tells a changed file: SHA-256 over the name, the length, the places and the bytes of each entry.
    private struct EntriesDigest: Sendable {
        private var hash = SHA256()

        mutating func begin(_ entry: TarEntry) {
            let places = entry.data.map { " \($0.offset)+\($0.length)" }.joined()
            hash.update(data: entry.name + Array(" \(entry.size)\(places)\n".utf8))
        }

        mutating func add(_ bytes: UnsafeRawBufferPointer) { hash.update(bufferPointer: bytes) }

        var line: [UInt8] { Array("\(hash.text)\n".utf8) }
    }

    /// The names of the files in it, in their order; the last three are those of ``KeptMemory``.
    static func files(hasMemory: Bool) -> [String] { [disk] + (hasMemory ? ["run.json", "state", "tools"] : []) }

    // MARK: writing

    /// Sends a manifest and the files of a folder.
    static func send(
        _ manifest: SnapshotManifest, _ names: [String], in folder: String, _ pool: BlockingPool,
        output: @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        var digest = EntriesDigest()
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        let text = Array(try encoder.encode(manifest))
        let head = entry(manifestName, text)
        digest.begin(head)
        text.withUnsafeBytes { digest.add($0) }
        try await output(bytes(head, text))
        for name in names {
            let file = try await pool.run { try PackedFile("\(folder)/\(name)", as: name) }
            digest.begin(file.entry)
            try await output(TarHeader.bytes(file.entry))
            for part in file.entry.data {
                var place = part.offset
                while place < part.offset + part.length {
                    let limit = min(piece, part.offset + part.length - place)
                    let (bytes, next) = try await pool.run { [digest, place] in
                        var digest = digest
                        let bytes = try file.read(at: place, limit: limit)
                        bytes.withUnsafeBytes { digest.add($0) }
                        return (bytes, digest)
                    }
                    digest = next
                    place += Int64(bytes.count)
                    try await output(bytes)
                }
            }
            if !file.padding.isEmpty { try await output(file.padding) }
        }
        try await output(bytes(entry(digestName, digest.line), digest.line) + TarHeader.end)
    }

    private static func entry(_ name: String, _ text: [UInt8]) -> TarEntry {
        TarEntry(name: Array(name.utf8), kind: .file, mode: 0o600, size: Int64(text.count))
    }

    private static func bytes(_ entry: TarEntry, _ text: [UInt8]) -> [UInt8] {
        TarHeader.bytes(entry) + text + [UInt8](repeating: 0, count: TarHeader.padding(after: entry.size))
    }

    // MARK: reading

    /// What a file says of its snapshot. Blocks. Errors: ``ErrorCode/invalid`` for another file, ``ErrorCode/corrupt``,
    /// ``ErrorCode/unsupported`` for a newer one.
    static func manifest(of path: String) throws -> SnapshotManifest {
        let file = try openFile(path, .readOnly)
        var digest = EntriesDigest()
        return try manifest(TarReader(file.raw), &digest)
    }

    /// Puts the root disk and the named files into a folder, each whole and durable. Blocks. Errors: as
    /// ``manifest(of:)``, and ``ErrorCode/exhausted`` on a full disk.
    static func unpack(_ path: String, _ names: [String], into folder: String, _ cancellation: Cancellation) throws {
        let file = try openFile(path, .readOnly)
        let reader = TarReader(file.raw)
        var digest = EntriesDigest()
        let size = try manifest(reader, &digest).disk.bytes
        for name in names {
            guard let entry = try whole({ try reader.next() }), entry.name == Array(name.utf8), entry.kind == .file,
                entry.size <= longestFile, name != disk || entry.size == size
            else { throw damaged("\(name) is missing or has the wrong size") }
            digest.begin(entry)
            try write(entry, of: reader, to: "\(folder)/\(name)", &digest, cancellation)
        }
        guard let last = try whole({ try reader.next() }), last.name == Array(digestName.utf8),
            try text(of: last, reader) == digest.line, try whole({ try reader.next() }) == nil
        else { throw damaged("checksum mismatch") }
    }

    private static func manifest(_ reader: TarReader, _ digest: inout EntriesDigest) throws -> SnapshotManifest {
        let foreign = CoveyError(
            .invalid, "the file is not a VM snapshot", remedy: "use a file written by covey snapshot export")
        let head: TarEntry?
        do { head = try reader.next() } catch let error as CoveyError where error.code != .failure { throw foreign }
        guard let first = head, first.name == Array(manifestName.utf8), first.kind == .file else { throw foreign }
        let bytes = try text(of: first, reader)
        digest.begin(first)
        bytes.withUnsafeBytes { digest.add($0) }
        struct Format: Decodable { var version: Int }
        do {
            let version = try JSONDecoder().decode(Format.self, from: Data(bytes)).version
            guard version <= SnapshotManifest.currentVersion else {
                throw CoveyError(
                    .unsupported,
                    "the file has format version \(version), which is newer than the supported version "
                        + "\(SnapshotManifest.currentVersion)", remedy: "import it with a newer version of Covey")
            }
            return try JSONDecoder().decode(SnapshotManifest.self, from: Data(bytes))
        } catch let error as DecodingError {
            throw damaged("its manifest cannot be read: \(error)")
        }
    }

    /// The bytes of a small entry.
    private static func text(of entry: TarEntry, _ reader: TarReader) throws -> [UInt8] {
        guard entry.kind == .file, entry.pieces == nil, entry.size <= longestText else {
            throw damaged("\(displayed(entry.name)) is too large or not a regular file")
        }
        return try whole {
            var bytes: [UInt8] = []
            while Int64(bytes.count) < entry.size { bytes += try reader.data() }
            return bytes
        }
    }

    private static func write(
        _ entry: TarEntry, of reader: TarReader, to path: String, _ digest: inout EntriesDigest,
        _ cancellation: Cancellation
    ) throws {
        let file = try openFile(path, [.writeOnly, .create, .exclusive, .noFollow])
        try check("ftruncate", path) { ftruncate(file.raw, off_t(entry.size)) }
        for part in entry.data {
            var place = part.offset
            while place < part.offset + part.length {
                try cancellation.check()
                let bytes = try whole { try reader.data(limit: part.offset + part.length - place) }
                digest.add(bytes)
                try writeAll(file.raw, bytes, at: Int(place), path)
                place += Int64(bytes.count)
            }
        }
        try check("fsync", path) { fsync(file.raw) }
    }

    /// Reads of the archive. Errors: what the reader says of one that is cut off or damaged, as ``ErrorCode/corrupt``.
    private static func whole<T>(_ read: () throws -> T) throws -> T {
        do { return try read() } catch let error as CoveyError
            where error.code == .unavailable || error.code == .invalid
        {
            throw damaged(error.message)
        }
    }

    private static func damaged(_ what: String) -> CoveyError {
        CoveyError(.corrupt, "the snapshot file is damaged: \(what)", remedy: "copy it again, or export it again")
    }
}
