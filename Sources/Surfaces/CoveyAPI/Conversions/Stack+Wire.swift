package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_Stack {
    package init(_ model: StackSummary) {
        self.init()
        name = model.name
        tenant = model.tenant
        kind = model.kind.rawValue
        machines = model.machines
        services = model.services
        volumes = model.volumes
        running = Int64(model.running)
        sleeping = Int64(model.sleeping)
        if let name = model.original { original = name }
        if let instant = model.expiresAt { expiresAt = Google_Protobuf_Timestamp(instant) }
        if let schedule = model.backups { backups = Covey_V1_BackupSchedule(schedule) }
        if let status = model.backup { backup = Covey_V1_BackupStatus(status) }
        if let status = model.drill { drill = Covey_V1_DrillStatus(status) }
        if let text = model.warning { warning = text }
    }
}

extension StackSummary {
    /// Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_Stack) throws(CoveyError) {
        self.init(name: message.name, tenant: message.tenant, kind: .init(rawValue: message.kind) ?? .stack)
        machines = message.machines
        services = message.services
        volumes = message.volumes
        running = Int(message.running)
        sleeping = Int(message.sleeping)
        if message.hasOriginal { original = message.original }
        if message.hasExpiresAt { expiresAt = try Timestamp(message.expiresAt) }
        if message.hasBackups { backups = try BackupSchedule(message.backups) }
        if message.hasBackup { backup = try BackupStatus(message.backup) }
        if message.hasDrill { drill = try DrillStatus(message.drill) }
        if message.hasWarning { warning = message.warning }
    }
}

extension Covey_V1_DeclareStackRequest {
    /// The fields that say what the stack has.
    package var declaration: StackDeclaration {
        get {
            var declaration = StackDeclaration()
            for workload in workloads { declaration.workloads[workload.name] = workload.after }
            declaration.volumes = volumes
            return declaration
        }
        set {
            volumes = newValue.volumes
            workloads = newValue.workloads.sorted { $0.key < $1.key }.map { name, after in
                .with {
                    $0.name = name
                    $0.after = after
                }
            }
        }
    }
}

extension Covey_V1_StackBackupPart {
    init(_ model: StackBackupPart) {
        self.init()
        name = model.name
        backup = model.backup.description
        series = model.series.description
        role = model.role.rawValue
        if let origin = model.lineage { lineage = Covey_V1_BackupLineage(origin) }
    }
}

extension StackBackupPart {
    init(_ message: Covey_V1_StackBackupPart) throws(CoveyError) {
        self.init(
            name: message.name, backup: try BackupID(wire: message.backup, "stack.backup"),
            series: try BackupSeries(wire: message.series, "stack.series"), role: Role(rawValue: message.role) ?? .data)
        if message.hasLineage { lineage = try BackupLineage(message.lineage) }
    }
}

extension Covey_V1_StackContents {
    init(_ model: StackContents) {
        self.init()
        machines = model.machines
        services = model.services
        volumes = model.volumes
        networks = model.networks
        images = model.images
        kernels = model.kernels
        secrets = model.secrets
    }
}

extension StackContents {
    init(_ message: Covey_V1_StackContents) {
        self.init()
        machines = message.machines
        services = message.services
        volumes = message.volumes
        networks = message.networks
        images = message.images
        kernels = message.kernels
        secrets = message.secrets
    }
}
