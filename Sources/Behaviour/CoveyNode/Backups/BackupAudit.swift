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
    private let followed = Mutex<Set<MachineID>>([])

    init(_ node: NodeContext, repositories: Repositories, writer: BackupWriter, scheduler: BackupScheduler) {
        self.node = node
        self.repositories = repositories
        self.writer = writer
        self.scheduler = scheduler
        loop = ControllerLoop(node)
    }

    /// Runs until it is cancelled.
    func run() async throws { try await loop.run { try await self.reconcile($0) } }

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
        // A recent backup of its own says as much as a listing. An inherited status has no generation, and a restored
        // one may name a backup that has been deleted since.
        let isFirstHand: Bool = status.generation != nil && last >= schedule.retainsBefore ?? last
        if isFirstHand, node.clock.now().since(last) < Self.interval { return Self.interval }
        let backups: [Backup]?
        do { backups = try await writer.list(schedule.store, in: Tenant(machine.metadata.tenant)) } catch let error
            as CoveyError
        {
            node.logger.warning("cannot list a backup store", metadata: ["vm": "\(id)", "error": "\(error)"])
            return Self.interval
        }
        if let backups, try await repositories.backupRequests.compare(machine, with: backups) { scheduler.wake(id) }
        return Self.interval
    }
}
