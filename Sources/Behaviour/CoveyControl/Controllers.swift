package import CoveyModel
package import CoveyRepositories
package import Logging

/// Runs the controllers that a store needs once, whatever the number of its nodes.
package struct Controllers: Sendable {
    private static let pruneInterval = Duration.seconds(300)

    private let repositories: Repositories
    private let node: NodeID
    private let isShared: Bool
    /// How long placement and failover pause after the leader has died, in seconds.
    private let lease: Int
    private let now: @Sendable () -> Timestamp
    private let clock: StoreClock
    private let logger: Logger

    /// - Parameters:
    ///   - isShared: Whether other daemons may use the store. One of them is elected then.
    ///   - timeout: The seconds after which a node counts as silent.
    package init(
        _ repositories: Repositories, node: NodeID, isShared: Bool, timeout: Int,
        now: @escaping @Sendable () -> Timestamp,
        clock: StoreClock = StoreClock(), logger: Logger
    ) {
        self.repositories = repositories
        self.node = node
        self.isShared = isShared
        lease = min(5, timeout - 1)
        self.now = now
        self.clock = clock
        self.logger = logger
    }

    /// Runs until it is cancelled, through store outages and lost elections.
    package func run() async throws {
        let election = Election(
            store: repositories.store, name: "controllers", candidate: "\(node)", seconds: lease, clock: clock)
        while true {
            do {
                if isShared {
                    try await election.lead { try await control(repositories.fenced(by: $0)) }
                } else {
                    try await control(repositories)
                }
            } catch {
                try Task.checkCancellation()
                logger.debug("the controllers are restarting", metadata: ["error": "\(error)"])
            }
            try await clock.sleep(clock.elapsed() + .seconds(1))
        }
    }

    private func control(_ repositories: Repositories) async throws {
        let index = PlacementIndex(repositories, node: node, clock: clock)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await index.run() }
            group.addTask {
                try await PlacementController(
                    repositories, node: node, index: index, now: now, clock: clock, logger: logger
                ).run()
            }
            group.addTask {
                try await TaskController(repositories, node: node, index: index, now: now, clock: clock, logger: logger)
                    .run()
            }
            group.addTask {
                var services = ServiceController(repositories, node: node, index: index, clock: clock, logger: logger)
                try await services.run()
            }
            group.addTask {
                try await StackBackupScheduler(
                    repositories: repositories, node: node, now: now, clock: clock, logger: logger
                )
                .run()
            }
            group.addTask {
                try await StackRemover(repositories: repositories, node: node, now: now, clock: clock, logger: logger)
                    .run()
            }
            group.addTask { try await Pruner(records: repositories.operations, now: now, clock: clock).run() }
            group.addTask { try await Pruner(records: repositories.events, now: now, clock: clock).run() }
            group.addTask { try await repositories.successors.finishAll(clock: clock) }
            if isShared {
                group.addTask { try await assignVoters(repositories.nodes) }
                group.addTask {
                    var failover = FailoverController(repositories, node: node, now: now, clock: clock, logger: logger)
                    try await failover.run()
                }
            }
            group.addTask {
                try await repositories.tenants.resetUsage()
                try await repositories.tenants.create(.standard)
                while true {
                    try await clock.sleep(clock.elapsed() + Self.pruneInterval)
                    try await repositories.networks.sweep()
                    try await repositories.stacks.sweep()
                    try await repositories.clusterPorts.pruneWithdrawals()
                }
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// Only sets ``NodeSpec/voter``; each node changes its own role.
    private func assignVoters(_ nodes: Nodes) async throws {
        while true {
            let listing = try await nodes.list()
            if listing.setAside.isEmpty, let change = Voters.next(listing.items, present: try await nodes.present()) {
                try await nodes.update(change.node) { $0.spec.voter = change.isVoter }
            }
            try await nodes.waitForChange(after: listing.revision, until: clock.elapsed() + .seconds(60), clock: clock)
        }
    }
}
