internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Logging
internal import Synchronization

/// A node's copy guests. Concurrent copies of one VM share its guest, and the last one shuts it down.
final class CopyGuests: Sendable {
    let launcher: CopyGuestLauncher
    /// How long a guest that lingers waits for the next copy.
    private static let patience = Duration.seconds(2)

    private let clock: NodeClock
    private let logger: Logger
    private let timers = Mutex<[MachineID: Task<Void, Never>]>([:])
    private let active = Mutex<[MachineID: (guest: CopyGuest, users: Int)]>([:])
    private let transitions = Turns<MachineID>()

    init(_ launcher: CopyGuestLauncher, on node: NodeContext) {
        self.launcher = launcher
        clock = node.clock
        logger = node.logger
    }

    /// Runs `body` with a session in the VM's copy guest. Returns false, without running it, if
    /// ``CopyGuestLauncher/boot(for:)`` declines.
    func withSession(of id: MachineID, _ body: (any GuestSession) async throws -> Void) async throws -> Bool {
        // Boot and shutdown ignore the caller's cancellation: an interrupted one would leave file systems dirty.
        guard let session = try await Task(operation: { try await self.join(id) }).value else { return false }
        var failure: (any Error)?
        do {
            try Task.checkCancellation()
            try await body(session)
        } catch { failure = error }
        let wasAborted = active.withLock { $0[id] == nil }
        do { try await Task { try await self.leave(id) }.value } catch { failure = failure ?? error }
        guard let failure else { return true }
        throw wasAborted ? CoveyError(.conflict, "the VM was deleted during the copy") : failure
    }

    /// Shuts down the guest of a VM that is being deleted, which fails its copies.
    func abort(_ id: MachineID) async throws {
        try await transitions.run(id) {
            // In order, because the volumes outlive the VM.
            let guest = active.withLock { $0.removeValue(forKey: id) }?.guest
            do { if let guest { try await launcher.shutDown(guest) } } catch {
                logger.warning("copy guest killed", metadata: ["vm": "\(id)", "error": "\(error)"])
            }
            try await launcher.removeVMM(of: id)
        }
    }

    private func join(_ id: MachineID) async throws -> (any GuestSession)? {
        try await transitions.run(id) { () async throws -> (any GuestSession)? in
            if active.withLock({ $0[id] == nil }) {
                guard let guest = try await launcher.boot(for: id) else { return nil }
                active.withLock { $0[id] = (guest, 0) }
            }
            return active.withLock { active in
                active[id]?.users += 1
                return active[id]?.guest.session
            }
        }
    }

    private func leave(_ id: MachineID) async throws {
        let guest = active.withLock { $0[id]?.guest }
        guard let guest, guest.lingers else {
            active.withLock { $0[id]?.users -= 1 }
            return try await endIfIdle(id)
        }
        defer {
            active.withLock { $0[id]?.users -= 1 }
            let timer = Task {
                do { try await clock.sleep(Self.patience) } catch { return }
                timers.withLock { $0[id] = nil }
                do { try await Task { try await endIfIdle(id) }.value } catch {
                    logger.warning("copy guest killed", metadata: ["vm": "\(id)", "error": "\(error)"])
                }
            }
            timers.withLock { $0.updateValue(timer, forKey: id) }?.cancel()
        }
        try await guest.session.flush(within: .seconds(120))
    }

    /// Shuts down a VM's guest unless a copy uses it.
    func endIfIdle(_ id: MachineID) async throws {
        guard active.withLock({ $0[id]?.users == 0 }) else { return }
        try await transitions.run(id) {
            let unused = active.withLock { $0[id]?.users == 0 ? $0.removeValue(forKey: id)?.guest : nil }
            if let unused { try await launcher.shutDown(unused) }
        }
    }

    /// Whether a VM has a guest, or one is booting or shutting down.
    func isActive(_ id: MachineID) -> Bool { transitions.isTaken(id) || active.withLock { $0[id] != nil } }
}
