internal import CoveyModel
internal import CoveyRepositories
internal import Synchronization

/// Requests the scheduled backups of this node's VMs, and keeps their ``Condition/backedUp`` current.
final class BackupScheduler: Sendable {
    /// The wall clock may jump, and a backup may end on another node.
    private static let longestWait = Duration.seconds(60)

    private let node: NodeContext
    private let repositories: Repositories
    private let loop: ControllerLoop<VirtualMachine>
    /// Each VM's last scheduled backup.
    private let requested = Mutex<[MachineID: OperationID]>([:])

    init(_ node: NodeContext, repositories: Repositories) {
        self.node = node
        self.repositories = repositories
        loop = ControllerLoop(node)
    }

    /// Runs until it is cancelled.
    func run() async throws { try await loop.run { try await self.reconcile($0) } }

    /// Is told of each change of a VM on this node.
    func observe(_ machine: VirtualMachine) {
        if machine.spec.backups != nil || machine.status.backup != nil { wake(machine.metadata.id) }
    }

    func wake(_ id: MachineID) { loop.enqueue(id) }

    private func reconcile(_ id: MachineID) async throws -> Duration? {
        // Before the VM is read, whose status is written before the operation ends.
        let isWaiting = try await isBackingUp(id)
        guard let machine = try await ifFound({ try await repositories.machines.get(id) }),
            machine.status.node == node.id
        else { return nil }
        if try await hasOutlivedInheritance(machine) {
            try await repositories.backupRequests.record(for: id) { [inherited = machine.status.backup] in
                if $0 == inherited { $0 = nil }
            }
            return .seconds(1)
        }
        let unnamed: [BackupItem] = machine.spec.backups?.scope.unnamed(among: machine.spec.shares) ?? []
        if !unnamed.isEmpty, machine.status.backup?.scheduledAt != nil, machine.status.backup?.lacks.isEmpty == true {
            try await repositories.backupRequests.record(for: id) { $0?.lacks = unnamed }
            return .seconds(1)
        }
        let now = node.clock.now()
        let wanted = machine.backupCondition(at: now)
        let shown = machine.status.condition(.backedUp)
        if wanted?.message != shown?.message { try await repositories.backupRequests.record(for: id) }
        guard let schedule = machine.spec.backups else { return nil }
        // Stopped VMs are looked at too, since a change of the status alone is not announced.
        guard let due = machine.nextBackup(at: now) else { return Self.longestWait }
        if due <= now, !isWaiting {
            let operation = try await repositories.backupRequests.create(
                BackupRequest(machine: id, store: schedule.store, scheduled: true),
                requestID: "backup-\(id)-\(now.milliseconds)")
            requested.withLock { $0[id] = operation.metadata.id }
        }
        let next = [due, machine.backupDeadline].compactMap { $0?.since(now) }.filter { $0 > .zero }
        return next.reduce(Self.longestWait, min)
    }

    /// Whether its last backup is that of an earlier VM, and its volumes are no longer the ones that this has saved.
    private func hasOutlivedInheritance(_ machine: VirtualMachine) async throws -> Bool {
        guard machine.spec.backups != nil, !machine.spec.deleting, let last = machine.status.backup,
            last.generation == nil, let takenAt = last.takenAt, takenAt < machine.metadata.createdAt
        else { return false }
        let ids: [VolumeID] = machine.spec.writableVolumes.compactMap(\.volumeID)
        for id in ids {
            let volume: Volume? = try await ifFound { try await repositories.volumes.get(id) }
            if volume?.status.backups?.status?.lastBackup != last.lastBackup { return true }
        }
        return machine.spec.writableVolumes.isEmpty
    }

    private func isBackingUp(_ id: MachineID) async throws -> Bool {
        guard let last = requested.withLock({ $0[id] }) else { return false }
        if try await ifFound({ try await repositories.operations.get(last) })?.status.state.isFinal == false {
            return true
        }
        requested.withLock { $0[id] = nil }
        return false
    }
}
