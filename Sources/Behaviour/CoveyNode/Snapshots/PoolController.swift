internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Synchronization

/// Keeps each pool at its size. It creates one VM at a time to limit the load, and none if memory is short.
final class PoolController: Sendable {
    /// What a host keeps free of the memory of waiting machines, as a part of what is left.
    private static let reserve: Int64 = 4
    /// A machine that is being made tells nobody here when it waits.
    private static let soon = Duration.milliseconds(250)
    /// Machines that wait can end, and memory comes back.
    private static let later = Duration.seconds(30)
    /// How machines that cannot start are spaced.
    private static let backoff = Backoff(first: later, ceiling: .seconds(600))

    /// What became of the newest machines of a pool.
    private struct Attempts {
        /// What makes the newest one.
        var newest: OperationID?
        /// How many after one another could not start.
        var failures = 0
        /// Why there is none, and until when none is made, on the measuring clock.
        var rest: (problem: CoveyError, until: Duration)?
    }

    private let node: NodeContext
    private let repositories: Repositories
    private let memoryLeft: @Sendable () throws -> ByteCount?
    private let loop: ControllerLoop<Pool>
    private let attempts = Mutex<[PoolID: Attempts]>([:])

    init(_ node: NodeContext, repositories: Repositories, memoryLeft: @escaping @Sendable () throws -> ByteCount?) {
        self.node = node
        self.repositories = repositories
        self.memoryLeft = memoryLeft
        loop = ControllerLoop(node)
    }

    /// Works until the task is cancelled.
    func run() async throws {
        // Those of pools that were removed while no daemon ran.
        let machines = try await node.overOutages { try await repositories.machines.list(node: node.id).items }
        for machine in machines {
            if let pool = machine.spec.pool { loop.enqueue(pool) }
        }
        try await loop.run(
            repositories.pools.watch(), id: { $0.metadata.id }, reconcile: { try await self.reconcile($0) })
    }

    private func reconcile(_ id: PoolID) async throws -> Duration? {
        let members = try await repositories.machines.list(node: node.id).items
            .filter { $0.spec.pool == id && !$0.spec.deleting }
        let pool: Pool
        do {
            pool = try await repositories.pools.get(id)
        } catch let error as CoveyError where error.code == .notFound {
            for machine in members { try await drop(machine) }
            attempts.withLock { $0[id] = nil }
            return nil
        }
        guard pool.status.node == node.id else { return nil }
        let boot = node.bootID.isEmpty ? nil : node.bootID
        let waiting = members.filter { $0.isReadyInPool(boot: boot) }
        let ready = waiting.count
        // What went wrong is said until all wait.
        var problem = pool.status.lastError
        var next = Self.soon
        if members.count > pool.spec.size {
            // Those that are not there yet go first.
            let order = waiting + members.filter { !$0.isReadyInPool(boot: boot) }
            for machine in order.dropFirst(pool.spec.size) { try await drop(machine) }
        } else if ready == pool.spec.size {
            (problem, next) = (nil, Self.later)
        } else if ready == members.count {
            (problem, next) = try await replenish(pool)
        }
        if pool.status.ready != ready || pool.status.lastError != problem {
            try await repositories.pools.updateStatus(id) { [problem] status in
                status.ready = ready
                status.lastError = problem
            }
        }
        return next
    }

    /// Makes another machine, unless the last one came to nothing a short while ago. Returns what went wrong, and after
    /// which time to look again.
    private func replenish(_ pool: Pool) async throws -> (problem: CoveyError?, next: Duration) {
        let id = pool.metadata.id
        var tried = attempts.withLock { $0[id] } ?? Attempts()
        defer { attempts.withLock { $0[id] = tried } }
        let now = node.clock.uptime()
        if let newest = tried.newest {
            if let problem = try await failure(of: newest) {
                tried.rest = (problem, now + Self.backoff.delay(attempt: tried.failures))
                tried.failures += 1
            } else {
                tried.failures = 0
            }
            tried.newest = nil
        }
        if let rest = tried.rest, rest.until > now { return (rest.problem, rest.until - now) }
        do {
            tried.newest = try await add(to: pool)
        } catch let error as CoveyError where !error.isOutage {
            tried.rest = (error, now + Self.later)
            return (error, Self.later)
        }
        return (tried.failures > 0 ? tried.rest?.problem : nil, Self.soon)
    }

    /// Why a machine could not be made; nil where it could.
    private func failure(of operation: OperationID) async throws -> CoveyError? {
        do {
            let status = try await repositories.operations.get(operation).status
            return status.state == .failed ? status.error : nil
        } catch let error as CoveyError where error.code == .notFound {
            // Pruned since.
            return nil
        }
    }

    private func add(to pool: Pool) async throws -> OperationID {
        let snapshot = try await repositories.snapshots.get(pool.spec.snapshot)
        try snapshot.checkUsable()
        var spec = try await repositories.content(of: snapshot)
        let left = try await node.pool.run { [memoryLeft] in try memoryLeft() }
        if let left, left.bytes - left.bytes / Self.reserve < spec.memory.bytes {
            throw CoveyError(
                .exhausted, "not enough memory for another pre-warmed VM: \(left.rounded) available",
                remedy: "stop other VMs, or shrink the pool: covey pool set \(pool.metadata.name) --size N")
        }
        spec.pool = pool.metadata.id
        spec.wanted = .paused
        let number = node.makeSeed().prefix(4).reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
        let made = try await repositories.machines.create(
            try Tenant(pool.metadata.tenant),
            name: "\(pool.metadata.name.prefix(50))-\(String(number, radix: 36))",
            labels: [Pool.label: pool.metadata.name], spec: spec, node: node.id,
            requestID: "pool-\(pool.metadata.id)-\(number)")
        try node.faults.reach("pool.added")
        return made.operation.metadata.id
    }

    /// Wants a machine deleted, unless somebody has taken it meanwhile.
    private func drop(_ machine: VirtualMachine) async throws {
        do {
            try await repositories.machines.writer(for: machine.metadata.id, on: node.id).updateSpec { spec in
                if spec.pool == machine.spec.pool { spec.markDeleted(because: .finished) }
            }
        } catch let error as CoveyError where error.code == .notFound {
            return
        }
    }
}
