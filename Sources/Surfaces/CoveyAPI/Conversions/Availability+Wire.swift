package import CoveyModel
internal import SwiftProtobuf

extension PartitionPolicy: WireEnumeration {
    package var wire: Covey_V1_PartitionPolicy {
        switch self {
        case .keep: .keep
        case .stop: .stop
        }
    }
}

extension MigrationMode: WireEnumeration {
    package var wire: Covey_V1_MigrationMode {
        switch self {
        case .auto: .auto
        case .live: .live
        case .suspend: .suspend
        case .cold: .cold
        }
    }
}

extension Covey_V1_ReplicaStatus {
    /// The message of a replica.
    package init(_ model: ReplicaStatus) {
        self.init()
        node = model.node.description
        takenAt = Google_Protobuf_Timestamp(model.takenAt)
        volumes = model.volumes.map(\.description)
        transferredBytes = model.transferred.bytes
        if let id = model.copy { copy = id }
        if let run = model.afterRun { afterRun = run }
        outdated = model.outdated
        inherited = model.inherited
    }
}

extension ReplicaStatus {
    /// The value of a message.
    package init(_ message: Covey_V1_ReplicaStatus) throws(CoveyError) {
        self.init(
            node: try NodeID(wire: message.node, "replica.node"), takenAt: try Timestamp(message.takenAt),
            volumes: try message.volumes.converted { id throws(CoveyError) in try VolumeID(wire: id, "replica.volumes")
            },
            transferred: ByteCount(message.transferredBytes), copy: message.hasCopy ? message.copy : nil,
            afterRun: message.hasAfterRun ? message.afterRun : nil)
        outdated = message.outdated
        inherited = message.inherited
    }
}

extension Covey_V1_DrainStep {
    /// The message of a step.
    package init(_ model: DrainStep) {
        self.init()
        (vm, tenant, moved) = (model.vm, model.tenant, model.moved)
        if let name = model.kind { kind = name }
        if let name = model.node { node = name }
        if let name = model.source { source = name }
        if let cause = model.error { error = Covey_V1_Error(cause) }
    }
}

extension DrainStep {
    /// The value of a message.
    package init(_ message: Covey_V1_DrainStep) throws(CoveyError) {
        self.init(vm: message.vm, tenant: message.tenant)
        moved = message.moved
        if message.hasKind { kind = message.kind }
        if message.hasNode { node = message.node }
        if message.hasSource { source = message.source }
        if message.hasError { error = try CoveyError(message.error) }
    }
}
