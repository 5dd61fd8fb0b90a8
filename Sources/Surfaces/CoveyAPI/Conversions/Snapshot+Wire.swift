package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_Snapshot {
    /// The message of a snapshot.
    package init(_ model: Snapshot) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        spec.machine = Covey_V1_MachineSource(model.spec.machine)
        spec.content = Covey_V1_MachineSpec(model.spec.content)
        if let parent = model.spec.parent { spec.parent = parent.description }
        spec.deleting = model.spec.deleting
        spec.wantsMemory = model.spec.wantsMemory
        status.state = model.status.state.wire
        if let node = model.status.node { status.node = node.description }
        if let instant = model.status.takenAt { status.takenAt = Google_Protobuf_Timestamp(instant) }
        if let time = model.status.stoodStillMilliseconds { status.stoodStillMilliseconds = time }
        if let memory = model.status.memory { status.memoryBytes = memory.bytes }
        if let disk = model.status.disk { status.diskBytes = disk.bytes }
        status.volumes = model.status.volumes.map { Covey_V1_SnapshotVolume($0) }
        status.driver = model.status.driver.wire
        if let version = model.status.vmmVersion { status.vmmVersion = version }
        status.accelerator = model.status.accelerator.wire
        if let error = model.status.lastError { status.lastError = Covey_V1_Error(error) }
    }
}

extension Snapshot {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_Snapshot) throws(CoveyError) {
        var spec = SnapshotSpec(
            machine: try MachineSource(message.spec.machine), content: try MachineSpec(message.spec.content))
        if message.spec.hasParent { spec.parent = try SnapshotID(wire: message.spec.parent, "spec.parent") }
        spec.deleting = message.spec.deleting
        spec.wantsMemory = message.spec.wantsMemory
        let seen = message.status
        var status = SnapshotStatus(state: try ArtifactState(wire: seen.state, "status.state"))
        if seen.hasNode { status.node = try NodeID(wire: seen.node, "status.node") }
        if seen.hasTakenAt { status.takenAt = try Timestamp(seen.takenAt) }
        if seen.hasStoodStillMilliseconds { status.stoodStillMilliseconds = seen.stoodStillMilliseconds }
        if seen.hasMemoryBytes { status.memory = ByteCount(seen.memoryBytes) }
        if seen.hasDiskBytes { status.disk = ByteCount(seen.diskBytes) }
        status.volumes = try seen.volumes.converted { volume throws(CoveyError) in try SnapshotVolume(volume) }
        status.driver = try DriverName.optional(seen.driver, "status.driver")
        if seen.hasVmmVersion { status.vmmVersion = seen.vmmVersion }
        status.accelerator = try Accelerator.optional(seen.accelerator, "status.accelerator")
        if seen.hasLastError { status.lastError = try CoveyError(seen.lastError) }
        self.init(metadata: try Metadata(message.metadata), spec: spec, status: status)
    }
}

extension Covey_V1_SnapshotVolume {
    /// The message of a snapshot's volume.
    package init(_ model: SnapshotVolume) {
        self.init()
        id = model.id.description
        name = model.name
        path = model.path
        format = model.format.wire
        sizeBytes = model.size.bytes
        allocatedBytes = model.allocated.bytes
    }
}

extension SnapshotVolume {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_SnapshotVolume) throws(CoveyError) {
        self.init(
            id: try VolumeID(wire: message.id, "status.volumes.id"), name: message.name, path: message.path,
            format: try VolumeFormat(wire: message.format, "status.volumes.format"),
            size: ByteCount(message.sizeBytes), allocated: ByteCount(message.allocatedBytes))
    }
}

extension Covey_V1_SnapshotSchedule {
    /// The message of a schedule.
    package init(_ model: SnapshotSchedule) {
        self.init()
        everyMilliseconds = model.everyMilliseconds
        keep = Int64(model.keep)
    }
}

extension SnapshotSchedule {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_SnapshotSchedule) throws(CoveyError) {
        try self.init(
            every: .milliseconds(message.everyMilliseconds), keep: try Int(wire: message.keep, "schedule.keep"))
    }
}
