package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_UpdateVirtualMachineRequest {
    /// The message of a change.
    ///
    /// - Parameter revision: The spec's revision that it is made for; nil takes any.
    package init(
        _ model: MachineChange, of name: String, tenant: String, requestID: String, dryRun: Bool,
        revision: Int64? = nil
    ) {
        self.init()
        self.tenant = tenant
        self.requestID = requestID
        self.name = name
        self.dryRun = dryRun
        if let revision { expectedRevision = revision }
        switch model.egress {
        case nil: break
        case .inherited: egress = ""
        case .policy(let policy): egress = policy.description
        }
        publish = model.publish.map(\.description)
        unpublish = model.unpublish.map(\.description)
        if let limit = model.networkLimit { networkLimit = Covey_V1_TrafficLimit(limit) }
        if let limit = model.diskLimit { diskLimit = Covey_V1_TrafficLimit(limit) }
        if let networks = model.networks {
            self.networks = .with { list in list.items = networks.map { Covey_V1_NetworkAttachment($0) } }
        }
        if let cpus = model.cpus { self.cpus = Int64(cpus) }
        if let memory = model.memory { memoryBytes = memory.bytes }
        if let disk = model.disk { diskBytes = disk.bytes }
        attach = model.attach.map { Covey_V1_VolumeMount($0) }
        detach = model.detach
        if let restart = model.restart { self.restart = Covey_V1_RestartPolicy(restart) }
        labels = model.labels
        removedLabels = model.removedLabels
        if let description = model.description { description_p = description }
        environment = model.environment
        removedEnvironment = model.removedEnvironment
        if let limit = model.stopTimeout {
            stopTimeout = Google_Protobuf_Duration(milliseconds: limit.wholeMilliseconds)
        }
        if let protected = model.protected { self.protected = protected }
        set(life: model.life)
    }
}

extension MachineChange {
    /// The value of a message.
    package init(_ message: Covey_V1_UpdateVirtualMachineRequest) throws(CoveyError) {
        self.init()
        if message.hasEgress {
            egress = message.egress.isEmpty ? .inherited : .policy(try EgressPolicy(wire: message.egress, "egress"))
        }
        publish = try message.publish.ports("publish")
        for text in message.unpublish {
            guard let list = HostPort.list(text) else {
                throw CoveyError(.invalid, "unpublish \"\(text)\" is not a valid port")
            }
            unpublish += list
        }
        if message.hasNetworkLimit { networkLimit = TrafficLimit(message.networkLimit) }
        if message.hasDiskLimit { diskLimit = TrafficLimit(message.diskLimit) }
        if message.hasNetworks {
            networks = try message.networks.items.converted { item throws(CoveyError) in try NetworkAttachment(item) }
        }
        if message.hasCpus { cpus = try Int(wire: message.cpus, "cpus") }
        if message.hasMemoryBytes { memory = ByteCount(message.memoryBytes) }
        if message.hasDiskBytes { disk = ByteCount(message.diskBytes) }
        attach = try message.attach.converted { mount throws(CoveyError) in try VolumeMount(mount) }
        detach = message.detach
        if message.hasRestart { restart = try RestartPolicy(message.restart) }
        labels = message.labels
        removedLabels = message.removedLabels
        if message.hasDescription_p { description = message.description_p }
        environment = message.environment
        removedEnvironment = message.removedEnvironment
        if message.hasStopTimeout {
            stopTimeout = .milliseconds(try message.stopTimeout.milliseconds("stop_timeout"))
        }
        if message.hasProtected { protected = message.protected }
        life = try MachineLifeChange(message)
    }
}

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
        givesMemoryBack = model.givesMemoryBack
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
        givesMemoryBack = message.givesMemoryBack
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
