internal import Glibc
internal import Synchronization

/// An exclusive lock on a file. Source: flock(2).
///
/// The lock belongs to the open file description, which a child process shares from `clone` until `execve`. Closing the
/// descriptor alone would leave the lock with any child that another thread is spawning, so ``release()`` unlocks first.
package final class FileLock: Sendable {
    private let descriptor: Mutex<Int32>

    private init(owning descriptor: Int32) { self.descriptor = Mutex(descriptor) }

    deinit { release() }

    /// Locks a file, creating it if necessary. Returns nil if it is locked already.
    package static func acquire(_ path: String) throws(SystemError) -> FileLock? {
        let file = try openFile(path, [.readWrite, .create])
        guard try tryLock(file.raw) else { return nil }
        return FileLock(owning: file.release())
    }

    /// Unlocks the file; idempotent.
    package func release() {
        descriptor.withLock { descriptor in
            guard descriptor >= 0 else { return }
            _ = flock(descriptor, LOCK_UN)
            _ = close(descriptor)
            descriptor = -1
        }
    }
}
