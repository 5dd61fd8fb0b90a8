internal import CoreFoundation
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Glibc

/// Copies of a store and of a root's files from before a migration. Only root can read them, and they expire.
struct OldFormats: Sendable {
    static let lifetime = Duration.seconds(7 * 86400)

    private let directory: String

    init(state: String) { directory = "\(state)/old-formats" }

    /// Writes the store as a state backup, and returns its path.
    func keep(_ snapshot: StoreSnapshot, _ pool: BlockingPool) async throws -> String {
        let path = "\(directory)/store-\(snapshot.header.format).backup"
        var bytes: [UInt8] = []
        try await snapshot.encoded { bytes += $0 }
        do {
            try await pool.run { [bytes] in try write(bytes, to: path) }
        } catch {
            throw CoveyError(
                CoveyError.wrapping(error).code, "cannot keep a copy of the store before its migration: \(error)",
                remedy: "make \(ByteCount(Int64(bytes.count))) available in \(directory); nothing was changed")
        }
        return path
    }

    /// Keeps a file that is about to be converted. Blocks.
    ///
    /// - Parameter name: Its path below the root.
    func keep(_ bytes: [UInt8], of name: String, format: Int) throws {
        let path = "\(directory)/root-\(format)/\(name)"
        // After a kill, the root's file may already be converted in part.
        if !fileExists(path) { try write(bytes, to: path) }
    }

    /// Removes the copies that are older than ``lifetime``. Blocks.
    func expire(at now: Timestamp) throws {
        guard fileExists(directory) else { return }
        for name in try listFolder(directory) {
            let path = "\(directory)/\(name)"
            var facts = stat()
            try check("lstat", path) { lstat(path, &facts) }
            let written = Timestamp(milliseconds: Int64(facts.st_mtim.tv_sec) * 1000)
            if now.since(written) >= Self.lifetime { try removeTree(path) }
        }
    }

    private func write(_ bytes: [UInt8], to path: String) throws {
        var parent = parentFolder(path)
        try makeFolder(parent)
        try writeFileAtomically(path, bytes)
        // The new directories must survive a power cut too.
        while parent.hasPrefix(directory) {
            parent = parentFolder(parent)
            try syncFolder(parent)
        }
    }
}
