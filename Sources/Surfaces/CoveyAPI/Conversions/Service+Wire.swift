package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_ReplicatedService {
    package init(_ model: ReplicatedService) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        spec.settings.replicas = Int64(model.spec.replicas)
        spec.settings.minReady = .init(milliseconds: model.spec.minReadyMilliseconds)
        spec.settings.progressDeadline = .init(milliseconds: model.spec.progressDeadlineMilliseconds)
        spec.settings.drainTimeout = .init(milliseconds: model.spec.drainTimeoutMilliseconds)
        spec.current = Covey_V1_ServiceVersion(model.spec.current)
        if let previous = model.spec.previous { spec.previous = Covey_V1_ServiceVersion(previous) }
        spec.latestVersion = Int64(model.spec.latestVersion)
        if let failure = model.spec.failure { spec.failure = failure }
        spec.deleting = model.spec.deleting
        if let schedule = model.spec.backups { spec.backups = Covey_V1_BackupSchedule(schedule) }
        status = Covey_V1_ServiceStatus(model.status)
    }
}

extension ReplicatedService {
    package init(_ message: Covey_V1_ReplicatedService) throws(CoveyError) {
        var spec = ServiceSpec(replicas: 1, current: try ServiceVersion(message.spec.current))
        try ServiceSettings(message.spec.settings).apply(to: &spec)
        if message.spec.hasPrevious { spec.previous = try ServiceVersion(message.spec.previous) }
        spec.latestVersion = Int(message.spec.latestVersion)
        if message.spec.hasFailure { spec.failure = message.spec.failure }
        spec.deleting = message.spec.deleting
        if message.spec.hasBackups { spec.backups = try BackupSchedule(message.spec.backups) }
        self.init(metadata: try Metadata(message.metadata), spec: spec, status: ServiceStatus(message.status))
    }
}

extension Covey_V1_ServiceVersion {
    fileprivate init(_ model: ServiceVersion) {
        self.init()
        number = Int64(model.number)
        machine = Covey_V1_MachineSpec(model.machine)
        if let digest = model.imageDigest { imageDigest = digest }
    }
}

extension ServiceVersion {
    fileprivate init(_ message: Covey_V1_ServiceVersion) throws(CoveyError) {
        self.init(
            number: Int(message.number), machine: try MachineSpec(message.machine),
            imageDigest: message.hasImageDigest ? message.imageDigest : nil)
    }
}

extension Covey_V1_ServiceStatus {
    fileprivate init(_ model: ServiceStatus) {
        self.init()
        phase = model.phase.rawValue
        observedGeneration = model.observedGeneration
        rolledOutVersion = Int64(model.rolledOutVersion)
        ready = Int64(model.ready)
        updated = Int64(model.updated)
        if let text = model.message { message = text }
        volumes = model.volumes
        replicas = model.replicas.map { replica in
            .with {
                $0.name = replica.name
                $0.slot = Int64(replica.slot)
                $0.version = Int64(replica.version)
                $0.state = replica.state.rawValue
            }
        }
    }
}

extension ServiceStatus {
    fileprivate init(_ wire: Covey_V1_ServiceStatus) {
        self.init()
        phase = ServicePhase(rawValue: wire.phase) ?? .converging
        observedGeneration = wire.observedGeneration
        rolledOutVersion = Int(wire.rolledOutVersion)
        ready = Int(wire.ready)
        updated = Int(wire.updated)
        if wire.hasMessage { message = wire.message }
        volumes = wire.volumes
        replicas = wire.replicas.map {
            ServiceReplica(
                name: $0.name, slot: Int($0.slot), version: Int($0.version),
                state: .init(rawValue: $0.state) ?? .starting)
        }
    }
}

extension Covey_V1_ServiceSettings {
    package init(_ model: ServiceSettings) {
        self.init()
        if let count = model.replicas { replicas = Int64(count) }
        if let time = model.minReady { minReady = .init(milliseconds: time.wholeMilliseconds) }
        if let time = model.progressDeadline { progressDeadline = .init(milliseconds: time.wholeMilliseconds) }
        if let time = model.drainTimeout { drainTimeout = .init(milliseconds: time.wholeMilliseconds) }
    }
}

extension ServiceSettings {
    package init(_ message: Covey_V1_ServiceSettings) throws(CoveyError) {
        self.init()
        if message.hasReplicas { replicas = Int(message.replicas) }
        if message.hasMinReady { minReady = .milliseconds(try message.minReady.milliseconds("min_ready")) }
        if message.hasProgressDeadline {
            progressDeadline = .milliseconds(try message.progressDeadline.milliseconds("progress_deadline"))
        }
        if message.hasDrainTimeout {
            drainTimeout = .milliseconds(try message.drainTimeout.milliseconds("drain_timeout"))
        }
    }
}

extension Covey_V1_UpdateServiceRequest {
    package init(_ model: ServiceChange) {
        self.init()
        settings = Covey_V1_ServiceSettings(model.settings)
        if let template = model.template { vm = .init(template, tenant: "", requestID: "") }
        if !model.patch.isEmpty { patch = Covey_V1_MachinePatch(model.patch) }
        if let name = model.image { image = name }
        command = model.command
        ready = model.ready.wire
        if let probe = model.readyProbe { readyProbe = Covey_V1_Probe(probe) }
        files = model.files.map { Covey_V1_MachineFile($0) }
        change = .init(model.machine, of: "", tenant: "", requestID: "", dryRun: false)
        force = model.force
    }
}

extension ServiceChange {
    package init(_ message: Covey_V1_UpdateServiceRequest) throws(CoveyError) {
        guard !message.change.dryRun, !message.change.hasExpectedRevision else {
            throw CoveyError(.invalid, "change cannot have dry_run or expected_revision", remedy: "omit them there")
        }
        self.init()
        settings = try ServiceSettings(message.settings)
        if message.hasVm { template = try MachineRequest(template: message.vm) }
        patch = try MachinePatch(message.patch)
        if message.hasImage { image = message.image }
        command = message.command
        ready = try ReadyCheck.optional(message.ready, "ready")
        if message.hasReadyProbe { readyProbe = try Probe(message.readyProbe, "ready_probe") }
        files = try message.files.withContents()
        machine = try MachineChange(message.change)
        force = message.force
    }
}

extension MachineRequest {
    /// The options of a service's replicas.
    package init(template message: Covey_V1_CreateVirtualMachineRequest) throws(CoveyError) {
        guard !message.dryRun, message.steps == RunSteps() else {
            throw CoveyError(
                .invalid, "the vm of a service cannot ask for a dry run, a pull or another step of run",
                remedy: "pull the image first, and give the command as vm.program")
        }
        try self.init(message)
        name = nil
    }
}

extension Covey_V1_ServiceMembership {
    init(_ model: ServiceMembership) {
        self.init()
        id = model.id.description
        name = model.name
        slot = Int64(model.slot)
        version = Int64(model.version)
        if let step = model.departure { departure = step.rawValue }
        evicted = model.evicted
    }
}

extension ServiceMembership {
    init(_ message: Covey_V1_ServiceMembership) throws(CoveyError) {
        self.init(
            id: try ServiceID(wire: message.id, "spec.service.id"), name: message.name, slot: Int(message.slot),
            version: Int(message.version))
        departure = Departure(rawValue: message.departure)
        evicted = message.evicted
    }
}
