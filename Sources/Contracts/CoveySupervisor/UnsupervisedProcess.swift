internal import CCovey
internal import CoveyModel
package import CoveySystem
internal import Glibc

/// A process that no supervisor knows any more, found again by its identity.
package enum UnsupervisedProcess {
    /// Kills the process with this identity, if it runs, and waits until it is gone.
    /// Errors: ``ErrorCode/deadline``.
    package static func end(
        _ identity: ProcessIdentity, within limit: Duration, reactor: Reactor, pool: BlockingPool
    ) async throws {
        let found = try await pool.run { try open(identity) }
        guard let found else { return }
        if covey_pidfd_send_signal(found.raw, SIGKILL) != 0 && errno != ESRCH {
            throw SystemError("pidfd_send_signal", "process \(identity.pid)").coveyError
        }
        try await withWorkDeadline(limit, "waiting for process \(identity.pid) to exit after SIGKILL") {
            try await reactor.readable(found.raw)
        }
    }

    /// Opens the process and then checks that it is the one, so that the pid cannot have changed hands between.
    private static func open(_ identity: ProcessIdentity) throws -> SharedDescriptor? {
        guard identity.pid > 1, try currentBootID() == identity.bootID else { return nil }
        let descriptor = covey_pidfd_open(identity.pid)
        guard descriptor >= 0 else {
            if errno == ESRCH { return nil }
            throw SystemError("pidfd_open", "process \(identity.pid)").coveyError
        }
        let found = SharedDescriptor(FileDescriptor(owning: descriptor))
        return ProcessFacts(pid: identity.pid)?.startTime == identity.startTime ? found : nil
    }
}
