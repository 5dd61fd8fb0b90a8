internal import CoveyModel
internal import CoveyRepositories
internal import Logging

/// Requests the scheduled backups of stacks, and ends those whose leader is lost.
struct StackBackupScheduler: Sendable {
    /// The wall clock may jump, and a stack may get members.
    private static let longestWait = Duration.seconds(60)
    /// How often it looks whether the leader of a running backup has fallen silent.
    private static let supervisionInterval = Duration.seconds(10)
    /// How often it looks without any schedule, since an old etcd may lose an event.
    private static let resync = Duration.seconds(300)

    let repositories: Repositories
    let node: NodeID
    let now: @Sendable () -> Timestamp
    let clock: StoreClock
    let logger: Logger

    /// Runs until it is cancelled. Errors: the store's.
    func run() async throws {
        while true {
            let listing = try await repositories.stacks.list()
            var wait = Self.resync
            for record in listing.items {
                if try await repositories.stacks.superviseBackup(of: record, from: node) {
                    wait = min(wait, Self.supervisionInterval)
                    continue
                }
                guard let due = try await nextBackup(of: record)?.since(now()) else { continue }
                if due <= .zero { try await request(record) }
                wait = min(wait, Self.longestWait, due > .zero ? due : Self.longestWait)
            }
            try await repositories.stacks.waitForChange(
                after: listing.revision, until: clock.elapsed() + wait, clock: clock)
        }
    }

    /// It is due at once when a member or a volume is back that the last one lacks.
    private func nextBackup(of record: StackRecord) async throws -> Timestamp? {
        guard let regular = record.nextBackup(at: now()) else { return nil }
        let lacked: [BackupItem] = record.status.backup.lacks.filter { $0.kind != .directory }
        guard !lacked.isEmpty, record.status.backup.failedAt == nil else { return regular }
        let members: StackMembers = try await repositories.stacks.members(
            Tenant(record.metadata.tenant), record.metadata.name)
        let present: Set<NodeID> = try await repositories.nodes.present().union([node])
        let lacking: [BackupItem] = members.missing(by: record, except: nil) + members.unreachable(present: present)
        return lacked.allSatisfy { lacking.contains($0.kind, $0.name) } ? regular : min(regular, now())
    }

    private func request(_ seen: StackRecord) async throws {
        let stacks = repositories.stacks
        let tenant = try Tenant(seen.metadata.tenant)
        let name = seen.metadata.name
        // A backup's result is stored before its operation ends.
        guard let record = try await stacks.record(tenant, name), let schedule = record.spec.backups,
            let due = try await nextBackup(of: record), due <= now()
        else { return }
        // Backups of a stack that was taken down would push its history out.
        let members = try await stacks.members(tenant, name)
        guard !members.isEmpty else { return }
        do {
            _ = try await stacks.requestBackup(
                of: members, in: tenant, store: schedule.store, scheduled: true, from: node,
                requestID: "backup-\(record.metadata.id)-\(record.metadata.generation)")
        } catch let error as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code) {
            logger.warning("cannot request a stack's backup", metadata: ["stack": "\(name)", "error": "\(error)"])
        }
    }
}
