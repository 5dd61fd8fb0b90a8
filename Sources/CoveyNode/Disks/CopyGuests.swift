internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Logging
internal import Synchronization

/// A node's copy guests. Concurrent copies of one VM share its guest, and the last one shuts it down.
final class CopyGuests: Sendable {
    private let active = Mutex<[MachineID: (guest: CopyGuest, users: Int)]>([:])
    private let transitions = Turns<MachineID>()

    /// Runs `body` with a session in the VM's copy guest. Returns false, without running it, if
    /// ``CopyGuest/boot(for:)`` declines.
    func withSession(of worker: MachineWorker, _ body: (any GuestSession) async throws -> Void) async throws -> Bool {
        let id = worker.id
        // Boot and shutdown ignore the caller's cancellation: an interrupted one would leave file systems dirty.
        guard let session = try await Task(operation: { try await self.join(worker) }).value else { return false }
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
    func abort(_ id: MachineID, on host: MachineHost) async throws {
        try await transitions.run(id) {
            // In order, because the volumes outlive the VM.
            do { try await active.withLock { $0.removeValue(forKey: id) }?.guest.shutDown() } catch {
                host.logger.warning("copy guest killed", metadata: ["vm": "\(id)", "error": "\(error)"])
            }
            try await CopyGuest.removeVMM(of: id, on: host)
        }
    }

    private func join(_ worker: MachineWorker) async throws -> (any GuestSession)? {
        let id = worker.id
        return try await transitions.run(id) { () async throws -> (any GuestSession)? in
            if active.withLock({ $0[id] == nil }) {
                guard let guest = try await CopyGuest.boot(for: worker) else { return nil }
                active.withLock { $0[id] = (guest, 0) }
            }
            return active.withLock { active in
                active[id]?.users += 1
                return active[id]?.guest.session
            }
        }
    }

    private func leave(_ id: MachineID) async throws {
        try await transitions.run(id) {
            let unused = active.withLock { active -> CopyGuest? in
                active[id]?.users -= 1
                return active[id]?.users == 0 ? active.removeValue(forKey: id)?.guest : nil
            }
            if let unused { try await unused.shutDown() }
        }
    }

    /// Whether a VM has a guest, or one is booting or shutting down.
    func isActive(_ id: MachineID) -> Bool { transitions.isTaken(id) || active.withLock { $0[id] != nil } }
}
