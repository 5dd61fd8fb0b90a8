package import CoveyModel

/// Records that are removed after a time, or when there are too many.
package protocol ExpiringRecords: Sendable {
    /// Reads all records, and removes those that are due.
    func prune() async throws -> PruneResult

    /// Waits until a record is written, or until a time.
    func waitForWrite(until time: Duration, clock: StoreClock) async throws
}

package struct PruneResult: Sendable {
    package let removed: Int
    /// No record expires before this time, not even one that is written later.
    package let nextExpiry: Timestamp
}
