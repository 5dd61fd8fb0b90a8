package import CoveyModel
internal import SwiftProtobuf

extension ChangeMoment: WireEnumeration {
    package var wire: Covey_V1_ChangeMoment {
        switch self {
        case .now: .now
        case .nextStart: .nextStart
        case .refused: .refused
        }
    }
}

extension LiveChange: WireEnumeration {
    package var wire: Covey_V1_LiveChange {
        switch self {
        case .disk: .disk
        case .diskLimit: .diskLimit
        case .volumes: .volumes
        }
    }
}

extension Covey_V1_FieldChange {
    /// The message of a field's change.
    package init(_ model: FieldChange) {
        self.init()
        field = model.field
        if let from = model.from { self.from = from }
        if let to = model.to { self.to = to }
        applies = model.applies.wire
        if let reason = model.reason { self.reason = reason }
    }
}

extension FieldChange {
    /// The value of a message.
    package init(_ message: Covey_V1_FieldChange) throws(CoveyError) {
        self.init(
            field: message.field, from: message.hasFrom ? message.from : nil, to: message.hasTo ? message.to : nil,
            applies: try ChangeMoment(wire: message.applies, "applies"),
            reason: message.hasReason ? message.reason : nil)
    }
}

extension Covey_V1_MachineShape {
    /// The message of what a run has.
    package init(_ model: MachineShape) {
        self.init()
        cpus = Int64(model.cpus)
        memoryBytes = model.memory.bytes
        if let disk = model.disk { diskBytes = disk.bytes }
        if let limit = model.diskLimit { diskLimit = Covey_V1_TrafficLimit(limit) }
        environment = model.environment
        slots = model.slots ?? []
        (givesMemoryBack, padsMemory) = (model.givesMemoryBack, model.padsMemory)
    }
}

extension MachineShape {
    /// The value of a message.
    package init(_ message: Covey_V1_MachineShape) throws(CoveyError) {
        self.init(
            cpus: try Int(wire: message.cpus, "status.shape.cpus"), memory: ByteCount(message.memoryBytes),
            disk: message.hasDiskBytes ? ByteCount(message.diskBytes) : nil,
            diskLimit: message.hasDiskLimit ? TrafficLimit(message.diskLimit) : nil, environment: message.environment,
            slots: message.slots.isEmpty ? nil : message.slots)
        (givesMemoryBack, padsMemory) = (message.givesMemoryBack, message.padsMemory)
    }
}

extension Covey_V1_MachineSource {
    /// The message of a machine that another one was made from.
    package init(_ model: MachineSource) {
        self.init()
        id = model.machine.description
        name = model.name
    }
}

extension MachineSource {
    /// The value of a message.
    package init(_ message: Covey_V1_MachineSource) throws(CoveyError) {
        self.init(machine: try MachineID(wire: message.id, "spec.source.id"), name: message.name)
    }
}
