internal import CoveyModel
internal import CoveyRepositories
internal import Logging
internal import Synchronization

/// Compares each ``Condition/backedUp`` of this node with the store, which other programs and clusters can change.
final class BackupAudit: Sendable {
    private static let interval = Duration.seconds(3600)

    private let node: NodeContext
    private let repositories: Repositories
    private let writer: BackupWriter
    private let scheduler: BackupScheduler
    private let loop: ControllerLoop<VirtualMachine>
    /// Stacks and volumes have no audit of their own, so their restored statuses are compared when a daemon starts.
    private let restoredLoop: ControllerLoop<Node>
    private let followed = Mutex<Set<MachineID>>([])

    init(_ node: NodeContext, repositories: Repositories, writer: BackupWriter, scheduler: BackupScheduler) {
        self.node = node
        self.repositories = repositories
        self.writer = writer
        self.scheduler = scheduler
        loop = ControllerLoop(node)
        restoredLoop = ControllerLoop(node, retryDelay: .seconds(60))
    }

    /// Runs until it is cancelled.
    func run() async throws {
        restoredLoop.enqueue(node.id)
        async let restored: Void = restoredLoop.run { _ in try await self.compareRestored() ? nil : Self.interval }
        try await loop.run { try await self.reconcile($0) }
        try await restored
    }

    func observe(_ machine: VirtualMachine) {
        let id = machine.metadata.id
        if machine.spec.backups != nil, followed.withLock({ $0.insert(id).inserted }) { loop.enqueue(id) }
    }

    private func reconcile(_ id: MachineID) async throws -> Duration? {
        guard let machine = try await ifFound({ try await repositories.machines.get(id) }),
            machine.status.node == node.id, let schedule = machine.spec.backups
        else {
            followed.withLock { _ = $0.remove(id) }
            return nil
        }
        guard let status = machine.status.backup, let last = status.scheduledAt else { return Self.interval }
        // A recent backup of its own says as much as a listing. An inherited status has no generation.
        let isFirstHand: Bool = status.generation != nil && !status.predatesRestore(of: schedule)
        if isFirstHand, node.clock.now().since(last) < Self.interval { return Self.interval }
        let backups = try await list(schedule.store, in: machine.metadata.tenant)
        if let backups, try await repositories.backupRequests.compare(machine, with: backups) { scheduler.wake(id) }
        return Self.interval
    }

    /// Returns whether every store could be listed.
    private func compareRestored() async throws -> Bool {
        let requests = repositories.backupRequests
        var listings: [[String]: [Backup]?] = [:]
        func backups(in store: String, of tenant: String) async throws -> [Backup]? {
            if let known = listings[[tenant, store]] { return known }
            let listed = try await list(store, in: tenant)
            listings.updateValue(listed, forKey: [tenant, store])
            return listed
        }
        for stack in try await repositories.stacks.list().items {
            guard let schedule = stack.spec.backups, stack.status.backup.predatesRestore(of: schedule),
                let listed = try await backups(in: schedule.store, of: stack.metadata.tenant)
            else { continue }
            try await requests.compare(stack, with: listed)
        }
        for volume in try await repositories.volumes.list().items {
            guard let kept = volume.status.backups, kept.status?.predatesRestore(of: kept.schedule) == true,
                let listed = try await backups(in: kept.schedule.store, of: volume.metadata.tenant)
            else { continue }
            try await requests.compare(volume, with: listed)
        }
        return listings.values.allSatisfy { $0 != nil }
    }

    /// Nil if the store, or a part of it, cannot be read.
    private func list(_ store: String, in tenant: String) async throws -> [Backup]? {
        do {
            return try await writer.list(store, in: Tenant(tenant))
        } catch let error as CoveyError {
            node.logger.warning("cannot list a backup store", metadata: ["store": "\(store)", "error": "\(error)"])
            return nil
        }
    }
}

extension BackupStatus {
    /// Whether it came with restored records, and so may name a backup that has been deleted since.
    fileprivate func predatesRestore(of schedule: BackupSchedule) -> Bool {
        guard let scheduledAt, let restoredAt = schedule.retainsBefore else { return false }
        return scheduledAt < restoredAt
    }
}
