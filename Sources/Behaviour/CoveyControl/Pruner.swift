internal import CoveyModel
internal import CoveyRepositories

/// Removes expired records. It does not read them while none is written or due, since that cost grows with their number.
struct Pruner: Sendable {
    /// The shortest time between two passes.
    static let interval: Duration = .seconds(300)

    let records: any ExpiringRecords
    let now: @Sendable () -> Timestamp
    let clock: StoreClock

    /// Runs until it is cancelled. Errors: the store's.
    func run() async throws {
        while true {
            try await clock.sleep(clock.elapsed() + Self.interval)
            let result: PruneResult = try await records.prune()
            try await records.waitForWrite(until: clock.elapsed() + result.nextExpiry.since(now()), clock: clock)
        }
    }
}
