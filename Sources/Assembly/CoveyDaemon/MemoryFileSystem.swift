internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The tmpfs that held guest memories under older daemons, and does as long as such a machine runs.
struct MemoryFileSystem: Sendable {
    /// Where it is mounted.
    let path: String

    /// Takes it away where no machine uses it; one that is in use stays.
    func unmountIfUnused() throws {
        guard try isMounted(), try listFolder(path).isEmpty else { return }
        if covey_unmount(path, 0) != 0 && errno != EBUSY { throw SystemError("umount", path) }
    }

    private func isMounted() throws -> Bool {
        // Field 5 is the mount point, with octal escapes that none of our paths needs.
        try readText("/proc/self/mountinfo").split(separator: "\n").contains { line in
            line.split(separator: " ").dropFirst(4).first.map { $0 == path } == true
        }
    }
}
