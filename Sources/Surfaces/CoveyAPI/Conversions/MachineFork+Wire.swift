package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_MachineOrigin {
    /// The message of what a machine is a copy of.
    package init(_ model: MachineOrigin) {
        self.init()
        id = model.machine.description
        name = model.name
        template = model.template.description
    }
}

extension MachineOrigin {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_MachineOrigin) throws(CoveyError) {
        self.init(
            machine: try MachineID(wire: message.id, "spec.origin.id"), name: message.name,
            template: try TemplateID(wire: message.template, "spec.origin.template"))
    }
}

extension Covey_V1_MachineFork {
    /// The message of what is asked of a machine that runs.
    package init(_ model: ForkRequest) {
        self.init()
        template = model.template.description
        names = model.names
        isSnapshot = model.isSnapshot
        ttlFromStart = model.ttlFromStart
        if let ttl = model.ttlMilliseconds { ttlMilliseconds = ttl }
    }
}

extension ForkRequest {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_MachineFork) throws(CoveyError) {
        self.init(template: try TemplateID(wire: message.template, "spec.fork.template"), names: message.names)
        isSnapshot = message.isSnapshot
        ttlFromStart = message.ttlFromStart
        if message.hasTtlMilliseconds { ttlMilliseconds = message.ttlMilliseconds }
    }
}

extension Covey_V1_ForkOutcome {
    /// The message of what became of a fork.
    package init(_ model: ForkOutcome) {
        self.init()
        template = model.template.description
        copies = model.copies.map(\.description)
        copiedMemory = model.copiedMemory
        if let time = model.stoodStillMilliseconds { stoodStillMilliseconds = time }
        if let error = model.error { self.error = Covey_V1_Error(error) }
    }
}

extension ForkOutcome {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_ForkOutcome) throws(CoveyError) {
        self.init(
            template: try TemplateID(wire: message.template, "status.forked.template"),
            copies: try message.copies.converted { id throws(CoveyError) in
                try MachineID(wire: id, "status.forked.copies")
            },
            copiedMemory: message.copiedMemory,
            stoodStillMilliseconds: message.hasStoodStillMilliseconds ? message.stoodStillMilliseconds : nil,
            error: message.hasError ? try CoveyError(message.error) : nil)
    }
}
