/// A stack as it is listed.
package struct StackSummary: Hashable, Codable, Sendable {
    package var name: String
    package var tenant: String
    package var kind: StackMembers.Kind
    /// Its VMs, without those of its services.
    package var machines: [String] = []
    package var services: [String] = []
    package var volumes: [String] = []
    /// How many of its VMs are running, with those of its services.
    package var running = 0
    /// How many of them are asleep.
    package var sleeping = 0
    /// The stack that it was forked from.
    package var original: String?
    /// When it is removed with its volumes.
    package var expiresAt: Timestamp?
    /// The schedule of the whole stack.
    package var backups: BackupSchedule?
    /// Nil before the first attempt.
    package var backup: BackupStatus?
    /// Nil before the first drill.
    package var drill: DrillStatus?
    /// Why it or its backups need attention.
    package var warning: String?

    package init(name: String, tenant: String, kind: StackMembers.Kind) {
        self.name = name
        self.tenant = tenant
        self.kind = kind
    }

    package init(_ members: StackMembers, _ record: StackRecord?, tenant: String, at now: Timestamp) {
        self.init(name: members.name, tenant: tenant, kind: members.kind)
        machines = members.machines.map(\.metadata.name).sorted()
        services = members.services.map(\.metadata.name).sorted()
        volumes = members.volumes.map(\.metadata.name).sorted()
        running = (members.machines + members.replicas).count { $0.status.phase == .running }
        sleeping = members.machines.count(where: \.spec.sleeps)
        guard let record else { return }
        original = record.spec.fork?.original
        expiresAt = record.spec.fork?.expiresAt
        backups = record.spec.backups
        backup = record.status.backup == BackupStatus() ? nil : record.backupStatus(among: members)
        drill = record.status.drill
        if let obstacle = record.spec.removal?.obstacle {
            warning =
                "its removal waits, since \(obstacle); to delete the data: covey stack rm \(name) --volumes --purge"
        } else if let unfinished = record.unfinished {
            warning = "it \(unfinished)"
        } else if let expiresAt, expiresAt <= now, let kept = members.machines.first(where: \.spec.isProtected) {
            warning = "its TTL has expired, but vm \(kept.metadata.name) is protected against deletion"
        } else if let expiresAt, expiresAt <= now, let kept = members.volumes.first(where: \.spec.protected) {
            warning = "its TTL has expired, but volume \(kept.metadata.name) is protected against deletion"
        } else if record.spec.restore != nil {
            warning = "its restore is unfinished, and no backup is made until it is repeated"
        } else {
            let messages: [String] = record.troubles(among: members, at: now).map(\.message)
            warning = messages.isEmpty ? nil : messages.joined(separator: "; ")
        }
    }
}
