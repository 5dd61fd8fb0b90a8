package import CoveyModel
package import CoveyRepositories
internal import CoveyScheduler
internal import CoveySystem
internal import Synchronization

/// The leader's copy of the nodes and their reservations, with the scheduler's index over them. Watches feed it.
///
/// It has all writes of this process, but may lag behind those of others. So it may only say where a VM fits, and
/// ``confirms(_:of:)`` and the binding's comparisons check that. A refusal or a preemption is decided from the store.
/// Only a queued task waits on its word, until ``changes()``.
package final class PlacementIndex: Sendable {
    struct Snapshot: Sendable {
        let scheduler: Scheduler
        let view: ClusterView
        /// Of its reservations.
        fileprivate let revision: Revision
    }

    private struct State {
        var held: [NodeID: [MachineID: Reservation]] = [:]
        var revision: Revision
        /// The newest change of nodes that is known.
        var nodesChangedAt = Revision.zero
        var built: (scheduler: Scheduler, vmsPerNode: [String: Int64], nodesAt: Revision)?

        mutating func apply(_ changes: [ReservationChange]) {
            for change in changes {
                held[change.node, default: [:]][change.machine] = change.reservation
                built?.scheduler.set(change.reservation, of: change.machine, on: change.node)
            }
        }
    }

    /// Old servers may lose an event, so the copy is read again at this interval.
    private static let lifetime = Duration.seconds(300)
    /// How long a placement waits for the watch to bring this process's last write.
    private static let lagLimit = Duration.milliseconds(200)

    private let placements: Placements
    private let local: NodeID
    private let clock: StoreClock
    private let state = Mutex<State?>(nil)
    private let advanced = Signal()

    /// - Parameter node: The node that it runs on.
    package init(_ repositories: Repositories, node: NodeID, clock: StoreClock = StoreClock()) {
        placements = repositories.placements
        local = node
        self.clock = clock
    }

    /// Keeps the copy until it is cancelled. Without it, placements read the store. Errors: the store's.
    package func run() async throws {
        defer { state.withLock { $0 = nil } }
        while true {
            let (all, revision) = try await placements.allReservations()
            var fresh = State(revision: revision)
            fresh.apply(all)
            state.withLock { [fresh] in $0 = fresh }
            advanced.notify()
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await self.placements.followReservations(after: revision, changed: self.apply) }
                group.addTask { try await self.placements.followNodes(after: revision, changed: self.noteNodes) }
                group.addTask { [clock] in try await clock.sleep(clock.elapsed() + Self.lifetime) }
                defer { group.cancelAll() }
                try await group.next()
            }
        }
    }

    /// Nil if there is no copy, or it is behind.
    func snapshot() async throws -> Snapshot? {
        let own = placements.ownWrites
        guard try await reaches(own.reservations) else { return nil }
        let isCurrent = state.withLock { state in
            guard let state, let built = state.built else { return false }
            return built.nodesAt >= max(state.nodesChangedAt, own.nodes)
        }
        if !isCurrent { try await rebuild() }
        return state.withLock { state in
            guard let state, let built = state.built else { return nil }
            var view = ClusterView(members: built.scheduler.members)
            view.vmsPerNode = built.vmsPerNode
            return Snapshot(scheduler: built.scheduler, view: view, revision: state.revision)
        }
    }

    /// Tells of every later change of the copy.
    func changes() -> AsyncStream<Void> { advanced.subscribe() }

    /// Whether the store agrees with what a snapshot has of a node.
    func confirms(_ node: NodeID, of snapshot: Snapshot) async throws -> Bool {
        guard let member = snapshot.scheduler.member(node) else { return false }
        return try await placements.isUnchanged(member.node, since: snapshot.revision, from: local)
    }

    private func rebuild() async throws {
        let (nodes, revision) = try await placements.nodes(from: local)
        state.withLock { state in
            guard let held = state?.held else { return }
            var view = nodes
            for index in view.members.indices {
                let reservations = held[view.members[index].node.metadata.id] ?? [:]
                view.members[index].reservations = reservations.values.sorted { $0.machine < $1.machine }
            }
            state?.built = (Scheduler(view), view.vmsPerNode, revision)
        }
    }

    private func reaches(_ revision: Revision) async throws -> Bool {
        let hasReached: @Sendable () -> Bool? = { self.state.withLock { $0.map { $0.revision >= revision } } }
        guard hasReached() == false else { return hasReached() ?? false }
        let changes = advanced.subscribe()
        try await untilFirst {
            if hasReached() == false { for await _ in changes where hasReached() != false { return } }
        } or: { [clock] in
            try await clock.sleep(clock.elapsed() + Self.lagLimit)
        }
        return hasReached() ?? false
    }

    private func apply(_ changes: [ReservationChange], at revision: Revision) {
        state.withLock { state in
            state?.apply(changes)
            state?.revision = revision
        }
        advanced.notify()
    }

    @Sendable private func noteNodes(changedAt revision: Revision) {
        state.withLock { state in
            let newest = max(state?.nodesChangedAt ?? .zero, revision)
            state?.nodesChangedAt = newest
        }
        advanced.notify()
    }
}
