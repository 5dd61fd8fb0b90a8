internal import CoveySystem
internal import Glibc

/// Access to files that have certificates. A guest's user may have chosen their paths.
enum TrustFile {
    /// Changes when its file does.
    struct Stamp: Equatable {
        private let numbers: [Int]

        /// Nil if there is no such file.
        init?(_ path: String) {
            var facts = stat()
            guard stat(path, &facts) == 0 else { return nil }
            numbers = [
                Int(truncatingIfNeeded: facts.st_ino), facts.st_size, facts.st_ctim.tv_sec, facts.st_ctim.tv_nsec,
            ]
        }
    }

    private static let largest = 8 << 20

    /// Empty unless it is a regular file that can be read.
    static func read(_ path: String) -> [UInt8] {
        var facts = stat()
        guard stat(path, &facts) == 0, facts.st_mode & S_IFMT == S_IFREG, facts.st_size <= largest,
            let file = try? openFile(path, [.readOnly, .nonBlocking])
        else { return [] }
        return (try? readBytes(file.raw, at: 0, count: facts.st_size, path)) ?? []
    }

    /// False for a volume or a share, which may be the host's own trust store, and for a path that does not exist.
    static func isOnRootDisk(_ path: String) -> Bool {
        var own = statvfs()
        var root = statvfs()
        return statvfs(path, &own) == 0 && statvfs("/", &root) == 0 && own.f_fsid == root.f_fsid
            && own.f_blocks == root.f_blocks && own.f_flag & UInt(ST_RDONLY) == 0
    }

    /// Without a sync, which would delay the VM's start. The next boot repairs what a crash has lost.
    static func write(_ bytes: [UInt8], to path: String, _ flags: OpenFlags) throws(SystemError) {
        let file = try openFile(path, flags.union([.writeOnly, .nonBlocking]), mode: 0o644)
        try writeAll(file.raw, bytes)
    }

    /// Keeps the file's owner and mode, and the links to it.
    static func replace(_ path: String, with bytes: [UInt8]) throws(SystemError) {
        let target = resolvedPath(path)
        var facts = stat()
        try check("stat", target) { stat(target, &facts) }
        try writeFileAtomically(target, bytes, mode: facts.st_mode & 0o777)
        try check("lchown", target) { lchown(target, facts.st_uid, facts.st_gid) }
    }

    /// The paths that exist. One `*` may end a component of `pattern`.
    static func expand(_ pattern: String, in directory: String) -> [String] {
        let bytes = pattern.utf8
        guard let star = bytes.firstIndex(of: UInt8(ascii: "*")) else {
            return ["\(directory)/\(pattern)"].filter(fileExists)
        }
        let stem = "\(directory)/\(pattern[..<star])"
        let parent = parentFolder(stem + "*")
        guard fileExists(parent) else { return [] }
        return ((try? listFolder(parent)) ?? []).map { "\(parent)/\($0)" }.filter { $0.utf8.starts(with: stem.utf8) }
            .sorted().map { $0 + pattern[bytes.index(after: star)...] }.filter(fileExists)
    }
}
