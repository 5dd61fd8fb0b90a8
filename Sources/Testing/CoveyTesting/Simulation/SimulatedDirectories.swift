internal import CoveyArchive
package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Reads and writes real directories in this process, with its own permissions.
package struct SimulatedDirectories: HostDirectories {
    /// Only a pass changes its snapshot, and its one caller awaits each pass, so it needs no lock.
    private final class Capture: DirectoryCapture, @unchecked Sendable {
        let isFile: Bool
        let size: ByteCount
        let mounts: [String] = []
        private let snapshot: FolderSnapshot
        private let file: FileDescriptor
        private let pool: BlockingPool

        init(_ source: DirectorySource, skipping: [String], into path: String, pool: BlockingPool) throws {
            let opened: FileDescriptor = try openFile(path, [.writeOnly, .create, .exclusive])
            let null: FileDescriptor = try openFile("/dev/null", .writeOnly)
            let own: FolderSnapshot = FolderSnapshot(
                of: source.path, isFile: source.isFile, skipping: skipping, to: opened.raw)
            let measured: Int64 = try own.measure(to: null.raw)
            try null.close()
            self.pool = pool
            isFile = source.isFile
            size = ByteCount(measured)
            snapshot = own
            file = opened
        }

        func pass(isFinal: Bool) async throws -> [Range<Int64>] {
            try await pool.run { try self.snapshot.pass(isFinal: isFinal) }
        }

        func close() {}
    }

    private let pool: BlockingPool = BlockingPool()

    package init() {}

    package func open(
        _ share: SharedFolder, into file: String, skipping: @escaping @Sendable (DirectorySource) throws -> [String]
    ) async throws -> any DirectoryCapture {
        try await pool.run { [pool] () throws -> Capture in
            var facts: stat = stat()
            guard stat(share.hostPath, &facts) == 0 else { throw CoveyError(.notFound, "it does not exist") }
            let source: DirectorySource = DirectorySource(
                path: share.plainHostPath, identity: [], isFile: facts.st_mode & S_IFMT == S_IFREG, home: nil)
            return try Capture(source, skipping: skipping(source), into: file, pool: pool)
        }
    }

    package func examine(_ place: SharedFolder) async throws -> DirectoryState {
        try await pool.run { try RestoreUndo.examine(place.hostPath) }
    }

    package func undoUnpack(at place: SharedFolder, to before: DirectoryState, aside: String?) async throws {
        try await pool.run { try RestoreUndo.run(to: before, aside: aside) }
    }

    package func unpack(_ file: String, at place: SharedFolder, isFile: Bool, replaces: Bool) async throws
        -> UnpackedDirectory
    {
        try await pool.run {
            let archive: FileDescriptor = try openFile(file, .readOnly)
            let unpacked: UnpackedDirectory = try FolderRestore(to: place.hostPath)
                .unpack(from: archive.raw, isFile: isFile, replaces: replaces) { _, _ in true }
            try archive.close()
            return unpacked
        }
    }
}
