internal import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_VolumeReplication {
    init(_ model: VolumeReplication) {
        self.init()
        intervalMilliseconds = model.intervalMilliseconds
        if let limit = model.maxReplicaAgeMilliseconds { maxReplicaAgeMilliseconds = limit }
        guard let copy = model.replica else { return }
        replica.node = copy.node.description
        replica.takenAt = Google_Protobuf_Timestamp(copy.takenAt)
        replica.source = copy.source
        replica.outdated = copy.outdated
    }
}

extension VolumeReplication {
    init(_ message: Covey_V1_VolumeReplication) throws(CoveyError) {
        self.init(intervalMilliseconds: message.intervalMilliseconds)
        if message.hasMaxReplicaAgeMilliseconds { maxReplicaAgeMilliseconds = message.maxReplicaAgeMilliseconds }
        guard message.hasReplica else { return }
        var copy = VolumeReplica(
            node: try NodeID(wire: message.replica.node, "replica.node"),
            takenAt: try Timestamp(message.replica.takenAt), source: message.replica.source)
        copy.outdated = message.replica.outdated
        replica = copy
    }
}

extension Covey_V1_VolumeBackups {
    init(_ model: VolumeBackups) {
        self.init()
        schedule = Covey_V1_BackupSchedule(model.schedule)
        if let last = model.status { status = Covey_V1_BackupStatus(last) }
        if let instant = model.unsavedSince { unsavedSince = Google_Protobuf_Timestamp(instant) }
    }
}

extension VolumeBackups {
    init(_ message: Covey_V1_VolumeBackups) throws(CoveyError) {
        self.init(schedule: try BackupSchedule(message.schedule))
        if message.hasStatus { status = try BackupStatus(message.status) }
        if message.hasUnsavedSince { unsavedSince = try Timestamp(message.unsavedSince) }
    }
}
