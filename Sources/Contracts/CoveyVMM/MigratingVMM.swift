package import CoveySystem

/// One VMM's side of a live migration.
package struct LiveTransfer: Sendable {
    /// How far the sending VMM is.
    package enum Progress: Hashable, Sendable {
        case disks(done: Int64, total: Int64)
        case memory(done: Int64, total: Int64)
        /// The vCPUs have stopped for the last changes.
        case stopped(at: ContinuousClock.Instant)
    }

    /// Each is to be relayed to the same channel of the other VMM. The first carries the memory, the others the disks.
    package let channels: [ByteStream]
    /// Returns once the sender has sent, or the receiver has loaded, all state. The vCPUs are stopped then.
    package let complete: @Sendable (_ report: @escaping @Sendable (Progress) -> Void) async throws -> Void

    /// Puts the parts together.
    package init(
        channels: [ByteStream],
        complete: @escaping @Sendable (_ report: @escaping @Sendable (Progress) -> Void) async throws -> Void
    ) {
        (self.channels, self.complete) = (channels, complete)
    }
}

/// A VMM that hands a running guest over to another one with the same devices.
package protocol MigratingVMM: PausableVMM {
    /// The sizes of the disks that the guest can write to, by their serial numbers.
    func writableDisks() async throws -> [String: Int64]

    /// Prepares to send the memory and these disks. Errors: ``ErrorCode/exhausted`` if the host lacks memory for it.
    func beginSending(_ serials: [String]) async throws -> LiveTransfer

    /// Ends a migration at any stage, and lets the guest run again if that had stopped it. Idempotent.
    ///
    /// The caller must know that the receiver will never run.
    func abortSending() async throws

    /// Prepares a VMM with ``LaunchPlan/awaitsMigration`` to receive the memory and these disks.
    func beginReceiving(_ serials: [String]) async throws -> LiveTransfer
}
