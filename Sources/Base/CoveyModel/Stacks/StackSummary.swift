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
    /// The schedule of the whole stack.
    package var backups: BackupSchedule?
    /// Nil before the first attempt.
    package var backup: BackupStatus?
    /// Why its backups need attention.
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
        guard let record else { return }
        backups = record.spec.backups
        backup = record.status.backup == BackupStatus() ? nil : record.status.backup
        if record.spec.restore != nil {
            warning = "its restore is unfinished, and no backup is made until it is repeated"
        } else if let error = backup?.lastError {
            warning = "the last backup failed: \(error.message)"
        } else if let schedule = backups, record.isBackupOverdue(at: now, members: members) {
            warning = "no scheduled backup has completed within \((schedule.every * 2).text)"
        }
    }
}
