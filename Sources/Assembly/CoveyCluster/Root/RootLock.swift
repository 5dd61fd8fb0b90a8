internal import CoveyModel
internal import CoveySystem

/// Two daemons never share a root, whatever their stores are; nor does one run while its state is moved or restored.
/// Taken before anything else of the root.
package final class RootLock: Sendable {
    private let lock: FileLock

    /// Takes the lock of a root by its folder for state, or waits a moment for it: a daemon that was killed while it
    /// started a tool leaves its locks with that child until it execs. Errors: ``ErrorCode/conflict`` where another one has
    /// it, ``ErrorCode/unsupported`` for the root of a newer program.
    package init(_ folder: String) async throws {
        let path = "\(folder)/daemon.lock"
        let end = ContinuousClock.now + .seconds(2)
        while true {
            if let acquired = try FileLock.acquire(path) {
                try RootFormat.load(folder)
                lock = acquired
                return
            }
            guard ContinuousClock.now < end else {
                throw CoveyError(
                    .conflict, "the root of \(path) is in use by another daemon",
                    remedy: "stop that daemon, or use another --root")
            }
            // No event tells that a lock is free.
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Frees it; again is no error.
    package func release() { lock.release() }
}
