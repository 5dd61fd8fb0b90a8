internal import CoveyModel
internal import CoveyRepositories
internal import Logging

/// Removes stacks: those that a user has removed, copies whose TTL has ended, and copies that nobody is finishing.
struct StackRemover: Sendable {
    /// The wall clock may jump, and a VM may lose its protection.
    private static let longestWait = Duration.seconds(60)
    /// How often it looks without any deadline, since an old etcd may lose an event.
    private static let resync = Duration.seconds(300)
    private static let backoff = Backoff(first: .milliseconds(50), ceiling: .seconds(2))

    let repositories: Repositories
    let node: NodeID
    let now: @Sendable () -> Timestamp
    let clock: StoreClock
    let logger: Logger

    /// Runs until it is cancelled. Errors: the store's.
    func run() async throws {
        var steps = 0
        while true {
            let listing = try await repositories.stacks.list()
            var wait = Self.resync
            steps = listing.items.contains { $0.spec.removal.map { $0.obstacle == nil } == true } ? steps + 1 : 0
            for record in listing.items {
                do {
                    wait = min(wait, try await reconcile(record, pause: Self.backoff.delay(attempt: steps / 8)))
                } catch let error as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code) {
                    let name = record.metadata.name
                    logger.warning("cannot remove a stack", metadata: ["stack": "\(name)", "error": "\(error)"])
                    wait = min(wait, Self.longestWait)
                }
            }
            try await repositories.stacks.waitForRemovals(in: listing, until: clock.elapsed() + wait, clock: clock)
        }
    }

    /// Returns when it needs another look.
    private func reconcile(_ record: StackRecord, pause: Duration) async throws -> Duration {
        let stacks = repositories.stacks
        guard record.spec.removal == nil else {
            return switch try await stacks.advanceRemoval(of: record, from: node) {
            case .done: Self.resync
            case .underWay: pause
            case .waiting: Stacks.removalRetry
            }
        }
        guard let fork = record.spec.fork, let end = fork.deadline ?? fork.expiresAt else { return Self.resync }
        guard end <= now() else { return min(end.since(now()), Self.longestWait) }
        let isExpired = fork.deadline == nil
        let reason: DeletionReason = isExpired && !fork.isDrill ? .expired : .failedCreation
        let name = record.metadata.name
        let tenant = try Tenant(record.metadata.tenant)
        let belongings = isExpired ? try await stacks.belongings(of: name, in: tenant) : StackBelongings()
        try await stacks.requestRemoval(
            of: name, in: tenant, with: belongings, because: reason, disposal: fork.isDrill ? .purge : .keep
        ) { $0.spec.fork == fork }
        return Self.longestWait
    }
}
