internal import CoveyArchive
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Crypto
internal import FoundationEssentials

/// An exported file: a tar archive of a JSON manifest, sparse files, and a digest over all of them.
struct ExportArchive<Manifest: Codable>: Sendable {
    /// The kind of resource, as on the command line.
    let noun: String
    /// What another file is not: `a VM snapshot`.
    let title: String
    /// The newest value of the manifest's `version` that is read.
    let version: Int

    private var manifestName: String { "covey-\(noun).json" }
    private let digestName = "sha256"
    private let piece: Int64 = 1 << 20
    private let longestText: Int64 = 1 << 20
    /// The largest disk that a VM can have.
    private let longestFile: Int64 = 64 << 40

    private struct Format: Decodable { var version: Int }

    // MARK: writing

    /// Sends a manifest, and files that nobody writes to.
    func send(
        _ manifest: Manifest, _ files: [(name: String, path: String)], _ pool: BlockingPool,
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
        for (name, path) in files {
            let file = try await pool.run { try PackedFile(path, as: name) }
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

    private func entry(_ name: String, _ text: [UInt8]) -> TarEntry {
        TarEntry(name: Array(name.utf8), kind: .file, mode: 0o600, size: Int64(text.count))
    }

    private func bytes(_ entry: TarEntry, _ text: [UInt8]) -> [UInt8] {
        TarHeader.bytes(entry) + text + [UInt8](repeating: 0, count: TarHeader.padding(after: entry.size))
    }

    // MARK: reading

    /// The manifest of a file. Blocks. Errors: ``ErrorCode/invalid`` for another file, ``ErrorCode/corrupt``,
    /// ``ErrorCode/unsupported`` for a newer one.
    func manifest(of path: String) throws -> Manifest {
        let file = try openFile(path, .readOnly)
        var digest = EntriesDigest()
        return try manifest(TarReader(file.raw), &digest)
    }

    /// Puts the named files into a directory, verified and synced. Blocks.
    ///
    /// - Parameter sizes: The sizes that the manifest prescribes, by name.
    /// - Throws: As ``manifest(of:)``, and ``ErrorCode/exhausted`` on a full disk.
    func unpack(
        _ path: String, _ names: [String], into folder: String, _ cancellation: Cancellation,
        sizes: (Manifest) -> [String: ByteCount] = { _ in [:] }
    ) throws {
        let file = try openFile(path, .readOnly)
        let reader = TarReader(file.raw)
        var digest = EntriesDigest()
        let sizes = sizes(try manifest(reader, &digest))
        for name in names {
            guard let entry = try whole({ try reader.next() }), entry.name == Array(name.utf8), entry.kind == .file,
                entry.size <= longestFile, entry.size == sizes[name]?.bytes ?? entry.size
            else { throw damaged("\(name) is missing or has the wrong size") }
            digest.begin(entry)
            try whole {
                try reader.extract(entry, to: "\(folder)/\(name)") { bytes in
                    try cancellation.check()
                    digest.add(bytes)
                }
            }
        }
        guard let last = try whole({ try reader.next() }), last.name == Array(digestName.utf8),
            try text(of: last, reader) == digest.line, try whole({ try reader.next() }) == nil
        else { throw damaged("checksum mismatch") }
    }

    private func manifest(_ reader: TarReader, _ digest: inout EntriesDigest) throws -> Manifest {
        let foreign = CoveyError(
            .invalid, "the file is not \(title)", remedy: "use a file written by covey \(noun) export")
        let head: TarEntry?
        do { head = try reader.next() } catch let error as CoveyError where error.code != .failure { throw foreign }
        guard let first = head, first.name == Array(manifestName.utf8), first.kind == .file else { throw foreign }
        let bytes = try text(of: first, reader)
        digest.begin(first)
        bytes.withUnsafeBytes { digest.add($0) }
        do {
            let version = try JSONDecoder().decode(Format.self, from: Data(bytes)).version
            guard version <= self.version else {
                throw CoveyError(
                    .unsupported,
                    "the file has format version \(version), which is newer than the supported version "
                        + "\(self.version)", remedy: "import it with a newer version of Covey")
            }
            return try FormatMigration.decode(Manifest.self, manifest: bytes)
        } catch let error as DecodingError {
            throw damaged("its manifest cannot be read: \(error)")
        }
    }

    /// The bytes of a small entry.
    private func text(of entry: TarEntry, _ reader: TarReader) throws -> [UInt8] {
        guard entry.kind == .file, entry.pieces == nil, entry.size <= longestText else {
            throw damaged("\(displayed(entry.name)) is too large or not a regular file")
        }
        return try whole {
            var bytes: [UInt8] = []
            while Int64(bytes.count) < entry.size { bytes += try reader.data() }
            return bytes
        }
    }

    /// Reads of the archive. Errors: what the reader says of one that is cut off or damaged, as ``ErrorCode/corrupt``.
    private func whole<T>(_ read: () throws -> T) throws -> T {
        do { return try read() } catch let error as CoveyError
            where error.code == .unavailable || error.code == .invalid
        {
            throw damaged(error.message)
        }
    }

    private func damaged(_ what: String) -> CoveyError {
        CoveyError(.corrupt, "the \(noun) file is damaged: \(what)", remedy: "copy it again, or export it again")
    }
}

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
