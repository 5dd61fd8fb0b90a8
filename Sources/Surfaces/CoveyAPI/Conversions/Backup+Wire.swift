package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_BackupStore {
    package init(_ model: BackupStore) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        spec.location = model.spec.location.description
        spec.mayReachHost = model.spec.mayReachHost
        status.initialized = model.status.initialized
    }
}

extension BackupStore {
    /// Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_BackupStore) throws(CoveyError) {
        self.init(
            metadata: try Metadata(message.metadata),
            spec: BackupStoreSpec(
                location: try BackupLocation(parsing: message.spec.location), mayReachHost: message.spec.mayReachHost),
            status: BackupStoreStatus(initialized: message.status.initialized))
    }
}

extension Covey_V1_AddBackupStoreRequest {
    /// The fields that have the contents of the user's files.
    package var files: BackupCredentials.Files {
        get {
            var files = BackupCredentials.Files()
            files.password = password
            files.credentials = credentials
            files.knownHosts = knownHosts
            files.certificate = caCertificate
            return files
        }
        set {
            password = newValue.password
            credentials = newValue.credentials
            knownHosts = newValue.knownHosts
            caCertificate = newValue.certificate
        }
    }
}

extension Covey_V1_Backup {
    package init(_ model: Backup) {
        self.init()
        id = model.id.description
        store = model.store
        vm = model.vm
        vmID = model.vmID.description
        tenant = model.tenant
        takenAt = Google_Protobuf_Timestamp(model.takenAt)
        sizeBytes = model.size.bytes
        scheduled = model.scheduled
        volumeIds = model.volumeIDs.map(\.description)
        holds = model.holds.map { Covey_V1_BackupItem($0) }
        lacks = model.lacks.map { Covey_V1_BackupItem($0) }
        heldFor = model.heldFor.map { Covey_V1_BackupItem($0) }
        if let name = model.service { service = name }
        if let place = model.position { position = place }
        if let part = model.stack { stack = Covey_V1_StackBackupPart(part) }
        if let details = model.stackContents { stackContents = Covey_V1_StackContents(details) }
        guard let details = model.contents else { return }
        contents.secrets = details.secrets
        contents.directories = details.directories.map { directory in
            .with {
                $0.path = directory.path
                $0.isFile = directory.isFile
                $0.sizeBytes = directory.size.bytes
                $0.bind = directory.bind
                $0.omitted = directory.omitted
            }
        }
        contents.image = details.image
        contents.kernel = details.kernel
        contents.rootDiskBytes = details.rootDisk.bytes
        contents.volumes = details.volumes.map { volume in
            .with {
                $0.name = volume.name
                $0.labels = volume.labels
                $0.sizeBytes = volume.size.bytes
                $0.format = volume.format.wire
                $0.path = volume.path
                $0.readOnly = volume.readOnly
            }
        }
    }
}

extension Backup {
    /// Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_Backup) throws(CoveyError) {
        self.init(
            id: try BackupID(wire: message.id, "id"), store: message.store, vm: message.vm,
            vmID: try MachineID(wire: message.vmID, "vm_id"), tenant: message.tenant,
            takenAt: try Timestamp(message.takenAt), size: ByteCount(message.sizeBytes), scheduled: message.scheduled)
        volumeIDs = try message.volumeIds.converted { id throws(CoveyError) in try VolumeID(wire: id, "volume_ids") }
        holds = message.holds.map { BackupItem($0) }
        lacks = message.lacks.map { BackupItem($0) }
        heldFor = message.heldFor.map { BackupItem($0) }
        if message.hasService { service = message.service }
        if message.hasPosition { position = message.position }
        if message.hasStack { stack = try StackBackupPart(message.stack) }
        if message.hasStackContents { stackContents = StackContents(message.stackContents) }
        guard message.hasContents else { return }
        let volumes = try message.contents.volumes.converted { volume throws(CoveyError) in
            BackupVolume(
                name: volume.name, labels: volume.labels, size: ByteCount(volume.sizeBytes),
                format: try VolumeFormat(wire: volume.format, "format"), path: volume.path, readOnly: volume.readOnly)
        }
        contents = BackupContents(
            image: message.contents.image, kernel: message.contents.kernel,
            rootDisk: ByteCount(message.contents.rootDiskBytes), volumes: volumes)
        contents?.secrets = message.contents.secrets
        contents?.directories = message.contents.directories.map {
            BackupDirectory(
                path: $0.path, isFile: $0.isFile, size: ByteCount($0.sizeBytes), bind: $0.bind, omitted: $0.omitted)
        }
    }
}

extension Covey_V1_BackupParameters {
    init(_ model: BackupRequest) {
        self.init()
        machine = model.machine.description
        store = model.store
        scheduled = model.scheduled
        if let named = model.scope { scope = Covey_V1_BackupScope(named) }
    }
}

extension BackupRequest {
    init(_ message: Covey_V1_BackupParameters) throws(CoveyError) {
        self.init(
            machine: try MachineID(wire: message.machine, "spec.backup.machine"), store: message.store,
            scheduled: message.scheduled)
        if message.hasScope { scope = BackupScope(message.scope) }
    }
}

extension Covey_V1_BackupSchedule {
    init(_ model: BackupSchedule) {
        self.init()
        store = model.store
        every = Google_Protobuf_Duration(milliseconds: model.everyMilliseconds)
        keep = Int64(model.keep)
        since = Google_Protobuf_Timestamp(model.since)
        if let instant = model.retainsBefore { retainsBefore = Google_Protobuf_Timestamp(instant) }
        ofService = model.ofService
        if let count = model.keepDaily { keepDaily = Int64(count) }
        if let count = model.keepWeekly { keepWeekly = Int64(count) }
        if let named = model.directories { directories = Covey_V1_BackupScope(named) }
        if let schedule = model.drill { drill = Covey_V1_DrillSchedule(schedule) }
    }
}

extension BackupSchedule {
    init(_ message: Covey_V1_BackupSchedule) throws(CoveyError) {
        try self.init(
            store: message.store, every: .milliseconds(try message.every.milliseconds("every")),
            keep: try Int(wire: message.keep, "keep"), since: try Timestamp(message.since))
        if message.hasRetainsBefore { retainsBefore = try Timestamp(message.retainsBefore) }
        ofService = message.ofService
        if message.hasKeepDaily { keepDaily = try Int(wire: message.keepDaily, "keep_daily") }
        if message.hasKeepWeekly { keepWeekly = try Int(wire: message.keepWeekly, "keep_weekly") }
        if message.hasDirectories { directories = BackupScope(message.directories) }
        if message.hasDrill { drill = try DrillSchedule(message.drill) }
    }
}

extension Covey_V1_BackupStatus {
    init(_ model: BackupStatus) {
        self.init()
        if let id = model.lastBackup { lastBackup = id.description }
        if let instant = model.takenAt { takenAt = Google_Protobuf_Timestamp(instant) }
        if let instant = model.scheduledAt { scheduledAt = Google_Protobuf_Timestamp(instant) }
        if let run = model.afterRun { afterRun = run }
        if let number = model.generation { generation = number }
        if let error = model.lastError { lastError = Covey_V1_Error(error) }
        if let instant = model.failedAt { failedAt = Google_Protobuf_Timestamp(instant) }
        lacks = model.lacks.map { Covey_V1_BackupItem($0) }
    }
}

extension BackupStatus {
    init(_ message: Covey_V1_BackupStatus) throws(CoveyError) {
        self.init()
        if message.hasLastBackup { lastBackup = try BackupID(wire: message.lastBackup, "status.backup.last_backup") }
        if message.hasTakenAt { takenAt = try Timestamp(message.takenAt) }
        if message.hasScheduledAt { scheduledAt = try Timestamp(message.scheduledAt) }
        if message.hasAfterRun { afterRun = message.afterRun }
        if message.hasGeneration { generation = message.generation }
        if message.hasLastError { lastError = try CoveyError(message.lastError) }
        if message.hasFailedAt { failedAt = try Timestamp(message.failedAt) }
        lacks = message.lacks.map { BackupItem($0) }
    }
}
