package import CoveyModel
package import CoveyRepositories
package import Logging
internal import Synchronization

/// Takes a step for each service whose records have changed, or whose wait is over.
package struct ServiceController: Sendable {
    private struct Entry {
        var planner = ServicePlanner()
        var replicas: [MachineID] = []
        var obstacle: String?
    }

    /// Collects triggers while a step runs.
    private final class Inbox: Sendable {
        let triggers = Mutex<Set<ServiceTrigger>>([])
        let bell = AsyncThrowingStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    }

    /// The pause after a failed action. No watch here reports free capacity or quota.
    private static let retry = Duration.seconds(3)
    private static let volumePoll = Duration.milliseconds(250)
    /// How often all services are looked at, since an old etcd may lose an event.
    private static let resync = Duration.seconds(300)

    private let repositories: Repositories
    private let node: NodeID
    private let index: PlacementIndex?
    private let clock: StoreClock
    private let logger: Logger
    private var entries: [ServiceID: Entry] = [:]
    private var owners: [MachineID: ServiceID] = [:]
    private var timers: [ServiceID: Duration] = [:]

    /// - Parameter node: The node that it runs on.
    package init(
        _ repositories: Repositories, node: NodeID, index: PlacementIndex? = nil, clock: StoreClock = StoreClock(),
        logger: Logger
    ) {
        self.repositories = repositories
        self.node = node
        self.index = index
        self.clock = clock
        self.logger = logger
    }

    /// Runs until it is cancelled. It watches no VM while there is no service. Errors: the store's.
    package mutating func run() async throws {
        while true {
            try Task.checkCancellation()
            let listed = try await repositories.services.ids()
            let end = clock.elapsed() + Self.resync
            if listed.ids.isEmpty {
                try await repositories.services.waitForChange(after: listed.revision, until: end, clock: clock)
            } else {
                try await serve(listed.ids, after: listed.revision, until: end)
            }
        }
    }

    /// Acts once for a service. Returns when it wants to act again; nil is after a change.
    @discardableResult
    package mutating func step(_ id: ServiceID) async throws -> Duration? {
        if try await repositories.restores.isPending() { return clock.elapsed() + Self.retry }
        let found = try await ifFound { [repositories, node] in
            try await repositories.serviceReplicas.state(of: id, from: node)
        }
        var entry = entries.removeValue(forKey: id) ?? Entry()
        for machine in entry.replicas { owners[machine] = nil }
        guard let state = found else { return nil }
        defer { entries[id] = entry }
        entry.replicas = state.replicas.map(\.metadata.id)
        for machine in entry.replicas { owners[machine] = id }

        let plan = entry.planner.plan(state, obstacle: entry.obstacle, at: clock.elapsed())
        if plan.status != state.service.status { try await repositories.serviceReplicas.store(plan.status, of: id) }
        var updated = state
        updated.service.status = plan.status
        let result = try await perform(plan.actions, in: updated)
        let pause = result.obstacle == entry.obstacle ? result.pause : min(result.pause ?? .zero, Self.volumePoll)
        entry.obstacle = result.obstacle
        return [plan.wake, pause.map { clock.elapsed() + $0 }].compactMap(\.self).min()
    }

    /// Returns the first failure, and the time until the next step; nil if there was no action.
    private func perform(_ actions: [ServiceAction], in state: ServiceState) async throws -> (
        obstacle: String?, pause: Duration?
    ) {
        let executor = ServiceActions(repositories: repositories, node: node, index: index, state: state)
        var obstacle: String?
        var pauses: [Duration] = []
        var awaitsVolumes = false
        for action in actions {
            if case .create = action, awaitsVolumes { continue }
            do {
                let outcome = try await executor.perform(action)
                if outcome == .awaitsVolumes { awaitsVolumes = true }
                switch outcome {
                case .done: pauses.append(.zero)
                case .awaitsVolumes: pauses.append(Self.volumePoll)
                case .awaitsBackup: pauses.append(Self.retry)
                }
            } catch let error as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code) {
                obstacle = obstacle ?? [error.message, error.remedy].compactMap(\.self).joined(separator: "; ")
                pauses.append(Self.retry)
            }
        }
        return (obstacle, pauses.min())
    }

    private mutating func serve(_ ids: [ServiceID], after revision: Revision, until end: Duration) async throws {
        let inbox = Inbox()
        let services = repositories.services
        let clock = clock
        async let _ = Self.fill(inbox, from: services, after: revision)
        var rings = inbox.bell.stream.makeAsyncIterator()
        var due = Set(ids)
        while clock.elapsed() < end {
            for id in due.sorted() { timers[id] = try await attempt(id) }
            let wake = min(timers.values.min() ?? end, end)
            if wake > clock.elapsed() {
                async let _ = Self.ring(inbox, at: wake, clock)
                guard try await rings.next() != nil else { return }
            }
            try Task.checkCancellation()
            due = takeDue(from: inbox)
        }
    }

    /// One service's failure must not hold up the others.
    private mutating func attempt(_ id: ServiceID) async throws -> Duration? {
        do { return try await step(id) } catch let error as CoveyError
            where ![.unavailable, .outcomeUnknown].contains(error.code)
        {
            logger.error("cannot reconcile a service", metadata: ["service": "\(id)", "error": "\(error)"])
            return clock.elapsed() + Self.retry * 10
        }
    }

    private func takeDue(from inbox: Inbox) -> Set<ServiceID> {
        let now = clock.elapsed()
        var due = Set(timers.filter { $0.value <= now }.keys)
        for trigger in inbox.triggers.withLock({ exchange(&$0, with: []) }) {
            switch trigger {
            case .service(let id): due.insert(id)
            case .machine(let id): if let owner = owners[id] { due.insert(owner) }
            case .presence: due.formUnion(entries.keys)
            }
        }
        return due
    }

    private static func fill(_ inbox: Inbox, from services: Services, after revision: Revision) async {
        do {
            try await services.follow(after: revision) { trigger in
                inbox.triggers.withLock { _ = $0.insert(trigger) }
                inbox.bell.continuation.yield()
            }
            inbox.bell.continuation.finish()
        } catch { inbox.bell.continuation.finish(throwing: error) }
    }

    private static func ring(_ inbox: Inbox, at instant: Duration, _ clock: StoreClock) async throws {
        try await clock.sleep(instant)
        inbox.bell.continuation.yield()
    }
}
