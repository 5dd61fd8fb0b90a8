package import CoveyValues
internal import Glibc

/// A file that holds back disk space, so that the daemon can still start, and delete things, when its disk is full.
///
/// It is released in small parts, because VMs and other programs take whatever becomes free. All methods block.
package struct DiskReserve: Sendable {
    /// What space is released for.
    package enum Purpose: Sendable {
        /// A commit of the store, or another small write.
        case record
        /// A command that may or may not free space. Such commands get only half of the reserve.
        case command
        /// A deletion.
        case deletion
        /// The daemon's start, which opens the store and probes the file system.
        case start

        fileprivate var bytes: Int64 {
            switch self {
            case .record: 256 << 10
            case .command, .deletion: 512 << 10
            case .start: 4 << 20
            }
        }
    }

    /// A file system with less free space counts as full.
    package static let fullBelow = ByteCount.mebibytes(16)
    private static let size = ByteCount.mebibytes(32).bytes

    /// The directory of the file.
    package let directory: String
    private var path: String { "\(directory)/reserve" }

    /// The reserve in a directory. It holds nothing before ``refill()``.
    package init(in directory: String) { self.directory = directory }

    /// Releases space unless enough is free. Returns whether it did; after a failure the write reports the full disk.
    @discardableResult
    package func makeRoom(for purpose: Purpose) -> Bool {
        let needed = purpose.bytes
        guard let free = try? freeSpace(in: directory).bytes, free < needed else { return false }
        let held = held
        let kept = max(held - (needed - free), purpose == .command ? Self.size / 2 : 0)
        return kept < held && truncate(path, Int(kept)) == 0
    }

    /// Takes back what was released, as far as that leaves twice ``fullBelow`` free.
    package func refill() throws(SystemError) {
        let held = held
        guard held < Self.size else { return }
        let target = min(Self.size, held + (try freeSpace(in: directory).bytes) - 2 * Self.fullBelow.bytes)
        guard target > held else { return }
        let file = try openFile(path, [.writeOnly, .create, .noFollow])
        let failure = posix_fallocate(file.raw, 0, Int(target))
        if failure != 0 { throw SystemError("posix_fallocate", path, errno: failure) }
    }

    /// A copy of the file may be sparse.
    private var held: Int64 { (try? FileFacts(path)).map { min($0.size, $0.allocated) } ?? 0 }
}
