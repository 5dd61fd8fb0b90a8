package import CoveyModel
package import SwiftProtobuf

// The three messages that carry VM options: the spec, the create request and the update request.

extension Covey_V1_MachineSpec {
    /// The message of a spec.
    package init(_ model: MachineSpec) {
        self.init()
        wanted = model.wanted.wire
        image = model.image
        if let id = model.imageID { imageID = id.description }
        if let kernel = model.kernel { self.kernel = kernel }
        if let id = model.kernelID { kernelID = id.description }
        if let next = model.nextKernel {
            nextKernel.name = next.name
            nextKernel.id = next.id.description
        }
        if let membership = model.service { service = Covey_V1_ServiceMembership(membership) }
        cpus = Int64(model.cpus)
        memoryBytes = model.memory.bytes
        if let disk = model.disk { diskBytes = disk.bytes }
        volumes = model.volumes.map { Covey_V1_VolumeMount($0) }
        if let scratch = model.scratch { self.scratch = Covey_V1_ScratchDisk(scratch) }
        shares = model.shares.map { Covey_V1_SharedFolder($0) }
        networks = model.networks.map { Covey_V1_NetworkAttachment($0) }
        ports = model.ports.map(\.description)
        clusterPorts = model.clusterPorts.map(\.description)
        if let egress = model.egress { self.egress = egress.description }
        if let limit = model.networkLimit { networkLimit = Covey_V1_TrafficLimit(limit) }
        if let limit = model.diskLimit { diskLimit = Covey_V1_TrafficLimit(limit) }
        driver = model.driver.wire
        if let selection = model.driverSelection {
            driverSelection.automatic = selection.automatic
            driverSelection.fromSetting = selection.fromSetting
            if let reason = selection.reason { driverSelection.reason = reason }
        }
        accel = model.accel.wire
        restart = Covey_V1_RestartPolicy(model.restart)
        if let program = model.program { self.program = Covey_V1_Program(program) }
        environment = model.environment
        // What they hold may be secret: only the machine is told.
        files = model.files.map { Covey_V1_MachineFile($0.withheld) }
        sshKeys = model.sshKeys
        if let runtime = model.runtime { self.runtime = Covey_V1_RuntimeOptions(runtime) }
        if let placement = model.placement { self.placement = Covey_V1_Placement(placement) }
        removeWhenStopped = model.removeWhenStopped
        ready = model.ready.wire
        if let probe = model.readyProbe { readyProbe = Covey_V1_Probe(probe) }
        stopTimeoutMilliseconds = model.stopTimeoutMilliseconds
        restartRequest = model.restartRequest
        (forceStop, powersOff) = (model.forceStop, model.powersOff)
        if let exec = model.commandExec { commandExec = exec }
        startRequest = model.startRequest
        deleting = model.deleting
        if let reason = model.deletionReason { deletionReason = reason }
        if let description = model.description { description_p = description }
        protected = model.protected
        if let source = model.source { self.source = Covey_V1_MachineSource(source) }
        if let origin = model.origin { self.origin = Covey_V1_MachineOrigin(origin) }
        if let fork = model.fork { self.fork = Covey_V1_MachineFork(fork) }
        if let schedule = model.backups { backups = Covey_V1_BackupSchedule(schedule) }
        if let schedule = model.snapshots { snapshots = Covey_V1_SnapshotSchedule(schedule) }
        if let pool = model.pool { self.pool = pool.description }
        if let task = model.task { self.task = Covey_V1_TaskAssignment(task) }
        if let health = model.health { self.health = Covey_V1_HealthCheck(health) }
        if let instant = model.expiresAt { expiresAt = Google_Protobuf_Timestamp(instant) }
        if let idle = model.idleStopMilliseconds { idleStopMilliseconds = idle }
        if let idle = model.idleMilliseconds { idleMilliseconds = idle }
        if let ttl = model.autoResumeMilliseconds { autoResumeMilliseconds = ttl }
        sleeps = model.sleeps
        startAtBoot = model.startAtBoot
        nested = model.nested
        if let limit = model.cpuLimit { cpuLimitMillis = limit.millis }
        (claimsAtStart, forksVolumes, annotations) = (model.claimsAtStart, model.forksVolumes, model.annotations ?? [:])
        unclaimedPorts = model.unclaimedPorts.map(\.description)
        unclaimedVolumes = model.unclaimedVolumes.map { Covey_V1_VolumeMount($0) }
        suspends = model.suspends
        startsCold = model.startsCold
        onHostShutdown = model.onHostShutdown.wire
        onExpiry = model.onExpiry.wire
        if let pending = model.pendingTTL {
            pendingTtl.milliseconds = pending.milliseconds
            pendingTtl.action = pending.action.wire
        }
        if let hold = model.hold {
            self.hold.boot = hold.boot
            self.hold.graceMilliseconds = hold.graceMilliseconds
        }
    }
}

extension MachineSpec {
    /// The value of a message.
    package init(_ message: Covey_V1_MachineSpec) throws(CoveyError) {
        self.init(
            image: message.image, wanted: try WantedState(wire: message.wanted, "spec.wanted"),
            cpus: try Int(wire: message.cpus, "spec.cpus"), memory: ByteCount(message.memoryBytes),
            disk: message.hasDiskBytes ? ByteCount(message.diskBytes) : nil,
            kernel: message.hasKernel ? message.kernel : nil,
            driver: try DriverName.optional(message.driver, "spec.driver"),
            accel: try Accelerator(wire: message.accel, "spec.accel"), restart: try RestartPolicy(message.restart),
            program: message.hasProgram ? Program(message.program) : nil, environment: message.environment,
            removeWhenStopped: message.removeWhenStopped, ready: try ReadyCheck(wire: message.ready, "spec.ready"))
        if message.hasImageID { imageID = try ImageID(wire: message.imageID, "spec.image_id") }
        if message.hasKernelID { kernelID = try KernelID(wire: message.kernelID, "spec.kernel_id") }
        if message.hasNextKernel {
            nextKernel = KernelChoice(
                name: message.nextKernel.name, id: try KernelID(wire: message.nextKernel.id, "spec.next_kernel.id"))
        }
        if message.hasService { service = try ServiceMembership(message.service) }
        volumes = try message.volumes.converted { mount throws(CoveyError) in try VolumeMount(mount) }
        if message.hasScratch { scratch = ScratchDisk(message.scratch) }
        shares = message.shares.map { SharedFolder($0) }
        networks = try message.networks.converted { item throws(CoveyError) in try NetworkAttachment(item) }
        ports = try message.ports.ports("spec.ports")
        clusterPorts = try message.clusterPorts.ports("spec.cluster_ports")
        if message.hasEgress { egress = try EgressPolicy(wire: message.egress, "spec.egress") }
        if message.hasNetworkLimit { networkLimit = TrafficLimit(message.networkLimit) }
        if message.hasDiskLimit { diskLimit = TrafficLimit(message.diskLimit) }
        if message.hasReadyProbe { readyProbe = try Probe(message.readyProbe, "spec.ready_probe") }
        files = try message.files.converted { file throws(CoveyError) in try MachineFile(file) }
        sshKeys = message.sshKeys
        if message.hasRuntime { runtime = try RuntimeOptions(message.runtime) }
        if message.hasPlacement { placement = try Placement(message.placement) }
        stopTimeoutMilliseconds = message.stopTimeoutMilliseconds
        restartRequest = message.restartRequest
        (forceStop, powersOff) = (message.forceStop, message.powersOff)
        if message.hasCommandExec { commandExec = message.commandExec }
        startRequest = message.startRequest
        copyDeletion(isDeleting: message.deleting, reason: message.hasDeletionReason ? message.deletionReason : nil)
        if message.hasDescription_p { description = message.description_p }
        protected = message.protected
        if message.hasSource { source = try MachineSource(message.source) }
        if message.hasOrigin { origin = try MachineOrigin(message.origin) }
        if message.hasFork { fork = try ForkRequest(message.fork) }
        if message.hasBackups { backups = try BackupSchedule(message.backups) }
        if message.hasSnapshots { snapshots = try SnapshotSchedule(message.snapshots) }
        if message.hasPool { pool = try PoolID(wire: message.pool, "spec.pool") }
        if message.hasTask { task = try TaskAssignment(message.task) }
        if message.hasHealth { health = try HealthCheck(message.health, "spec.health") }
        if message.hasExpiresAt { expiresAt = try Timestamp(message.expiresAt) }
        if message.hasIdleStopMilliseconds { idleStopMilliseconds = message.idleStopMilliseconds }
        if message.hasIdleMilliseconds { idleMilliseconds = message.idleMilliseconds }
        if message.hasAutoResumeMilliseconds { autoResumeMilliseconds = message.autoResumeMilliseconds }
        sleeps = message.sleeps
        startAtBoot = message.startAtBoot
        nested = message.nested
        if message.hasCpuLimitMillis { cpuLimit = CPULimit(millis: message.cpuLimitMillis) }
        if !message.annotations.isEmpty { annotations = message.annotations }
        if message.hasDriverSelection {
            let selection = message.driverSelection
            driverSelection = DriverSelection(
                automatic: selection.automatic, fromSetting: selection.fromSetting,
                reason: selection.hasReason ? selection.reason : nil)
        }
        (claimsAtStart, forksVolumes) = (message.claimsAtStart, message.forksVolumes)
        unclaimedPorts = try message.unclaimedPorts.ports("spec.unclaimed_ports")
        unclaimedVolumes = try message.unclaimedVolumes.converted { mount throws(CoveyError) in try VolumeMount(mount) }
        suspends = message.suspends
        startsCold = message.startsCold
        onHostShutdown = try HostShutdownAction.optional(message.onHostShutdown, "spec.on_host_shutdown")
        onExpiry = try ExpiryAction.optional(message.onExpiry, "spec.on_expiry")
        if message.hasPendingTtl {
            pendingTTL = PendingTTL(
                .milliseconds(message.pendingTtl.milliseconds),
                action: try ExpiryAction.optional(message.pendingTtl.action, "spec.pending_ttl.action"))
        }
        if message.hasHold {
            hold = HostHold(boot: message.hold.boot, grace: .milliseconds(message.hold.graceMilliseconds))
        }
    }
}

extension Covey_V1_CreateVirtualMachineRequest {
    /// The message of a request.
    package init(_ model: MachineRequest, tenant: String, requestID: String) {
        self.init()
        self.tenant = tenant
        self.requestID = requestID
        if let name = model.name { self.name = name }
        labels = model.labels
        image = model.image
        if let kernel = model.kernel { self.kernel = kernel }
        if let cpus = model.cpus { self.cpus = Int64(cpus) }
        if let memory = model.memory { memoryBytes = memory.bytes }
        if let disk = model.disk { diskBytes = disk.bytes }
        volumes = model.volumes.map { Covey_V1_VolumeMount($0) }
        if let scratch = model.scratch { self.scratch = Covey_V1_ScratchDisk(scratch) }
        shares = model.shares.map { Covey_V1_SharedFolder($0) }
        networks = (model.networks ?? []).map { Covey_V1_NetworkAttachment($0) }
        noNetwork = model.networks == []
        ports = model.ports.map(\.description)
        clusterPorts = model.clusterPorts.map(\.description)
        if let egress = model.egress { self.egress = egress.description }
        if let limit = model.networkLimit { networkLimit = Covey_V1_TrafficLimit(limit) }
        if let limit = model.diskLimit { diskLimit = Covey_V1_TrafficLimit(limit) }
        driver = model.driver.wire
        accel = model.accel.wire
        if let restart = model.restart { self.restart = Covey_V1_RestartPolicy(restart) }
        if let program = model.program { self.program = Covey_V1_Program(program) }
        environment = model.environment
        files = model.files.map { Covey_V1_MachineFile($0) }
        sshKeys = model.sshKeys
        if let runtime = model.runtime { self.runtime = Covey_V1_RuntimeOptions(runtime) }
        if let placement = model.placement.unlessDefault { self.placement = Covey_V1_Placement(placement) }
        if let change = model.imageHealth { imageHealth = Covey_V1_HealthChange(change) }
        removeWhenStopped = model.removeWhenStopped
        ready = model.ready.wire
        if let probe = model.readyProbe { readyProbe = Covey_V1_Probe(probe) }
        if let limit = model.stopTimeout {
            stopTimeout = Google_Protobuf_Duration(milliseconds: limit.wholeMilliseconds)
        }
        noStart = model.noStart
        cold = model.cold
        ttlFromStart = model.ttlFromStart
        awaitsAttach = model.awaitsAttach
        publishAll = model.publishesAll
        if let description = model.description { description_p = description }
        protected = model.protected
        if let health = model.health { self.health = Covey_V1_HealthCheck(health) }
        if let ttl = model.ttl { self.ttl = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
        if let idle = model.idleStop { idleStop = Google_Protobuf_Duration(milliseconds: idle.wholeMilliseconds) }
        if let time = model.idle { idle = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds) }
        if let ttl = model.autoResume { autoResume = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
        startAtBoot = model.startAtBoot
        nested = model.nested
        if let limit = model.cpuLimit { cpuLimitMillis = limit.millis }
        (claimsAtStart, forksVolumes, annotations) = (model.claimsAtStart, model.forksVolumes, model.annotations ?? [:])
        onHostShutdown = model.onHostShutdown.wire
        onExpiry = model.onExpiry.wire
    }
}

extension MachineRequest {
    /// The value of a message.
    package init(_ message: Covey_V1_CreateVirtualMachineRequest) throws(CoveyError) {
        self.init(image: message.image)
        if message.hasName { name = message.name }
        labels = message.labels
        if message.hasKernel { kernel = message.kernel }
        if message.hasCpus { cpus = try Int(wire: message.cpus, "cpus") }
        if message.hasMemoryBytes { memory = ByteCount(message.memoryBytes) }
        if message.hasDiskBytes { disk = ByteCount(message.diskBytes) }
        volumes = try message.volumes.converted { mount throws(CoveyError) in try VolumeMount(mount) }
        if message.hasScratch { scratch = ScratchDisk(message.scratch) }
        shares = message.shares.map { SharedFolder($0) }
        let networks = try message.networks.converted { item throws(CoveyError) in try NetworkAttachment(item) }
        guard networks.isEmpty || !message.noNetwork else {
            throw CoveyError(.invalid, "no_network cannot be combined with networks", remedy: "omit one of them")
        }
        self.networks = networks.isEmpty && !message.noNetwork ? nil : networks
        ports = try message.ports.ports("ports")
        clusterPorts = try message.clusterPorts.ports("cluster_ports")
        if message.hasEgress { egress = try EgressPolicy(wire: message.egress, "egress") }
        if message.hasNetworkLimit { networkLimit = TrafficLimit(message.networkLimit) }
        if message.hasDiskLimit { diskLimit = TrafficLimit(message.diskLimit) }
        driver = try DriverChoice.optional(message.driver, "driver")
        accel = try Accelerator.optional(message.accel, "accel")
        if message.hasRestart { restart = try RestartPolicy(message.restart) }
        if message.hasProgram { program = Program(message.program) }
        environment = message.environment
        files = try message.files.withContents()
        sshKeys = message.sshKeys
        if message.hasRuntime { runtime = try RuntimeOptions(message.runtime) }
        if message.hasPlacement { placement = try Placement(message.placement) }
        if message.hasImageHealth { imageHealth = try HealthChange(message.imageHealth) }
        removeWhenStopped = message.removeWhenStopped
        ready = try ReadyCheck.optional(message.ready, "ready")
        if message.hasReadyProbe { readyProbe = try Probe(message.readyProbe, "ready_probe") }
        if message.hasStopTimeout {
            stopTimeout = .milliseconds(try message.stopTimeout.milliseconds("stop_timeout"))
        }
        noStart = message.noStart
        cold = message.cold
        ttlFromStart = message.ttlFromStart
        awaitsAttach = message.awaitsAttach
        publishesAll = message.publishAll
        if message.hasDescription_p { description = message.description_p }
        protected = message.protected
        if message.hasHealth { health = try HealthCheck(message.health, "health") }
        if message.hasTtl { ttl = .milliseconds(try message.ttl.milliseconds("ttl")) }
        if message.hasIdleStop { idleStop = .milliseconds(try message.idleStop.milliseconds("idle_stop")) }
        if message.hasIdle { idle = .milliseconds(try message.idle.milliseconds("idle")) }
        if message.hasAutoResume { autoResume = .milliseconds(try message.autoResume.milliseconds("auto_resume")) }
        startAtBoot = message.startAtBoot
        nested = message.nested
        if message.hasCpuLimitMillis { cpuLimit = CPULimit(millis: message.cpuLimitMillis) }
        if !message.annotations.isEmpty { annotations = message.annotations }
        (claimsAtStart, forksVolumes) = (message.claimsAtStart, message.forksVolumes)
        onHostShutdown = try HostShutdownAction.optional(message.onHostShutdown, "on_host_shutdown")
        onExpiry = try ExpiryAction.optional(message.onExpiry, "on_expiry")
    }
}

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
        clusterPorts = model.clusterPorts.map(\.description)
        removedClusterPorts = model.removedClusterPorts.map(\.description)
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
        if let kernel = model.kernel { self.kernel = kernel }
        if let restart = model.restart { self.restart = Covey_V1_RestartPolicy(restart) }
        labels = model.labels
        removedLabels = model.removedLabels
        if let description = model.description { description_p = description }
        environment = model.environment
        removedEnvironment = model.removedEnvironment
        if !model.secrets.isEmpty { secrets = Covey_V1_SecretChange(model.secrets) }
        driver = model.driver.wire
        if let limit = model.stopTimeout {
            stopTimeout = Google_Protobuf_Duration(milliseconds: limit.wholeMilliseconds)
        }
        if let protected = model.protected { self.protected = protected }
        if let health = model.life.health { self.health = Covey_V1_HealthChange(health) }
        switch model.life.expiry {
        // An instant is the server's own, and never sent.
        case nil, .at: break
        case .never: ttl = Google_Protobuf_Duration(milliseconds: 0)
        case .after(let time): ttl = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds)
        }
        if let change = model.life.idleStop { idleStop = Google_Protobuf_Duration(change) }
        if let change = model.life.idle { idle = Google_Protobuf_Duration(change) }
        if let startAtBoot = model.life.startAtBoot { self.startAtBoot = startAtBoot }
        onHostShutdown = model.life.onHostShutdown.wire
        onExpiry = model.life.onExpiry.wire
        let availability = model.life.availability
        onPartition = availability.onPartition.wire
        if let interval = availability.replicate { replicate = .init(milliseconds: interval.wholeMilliseconds) }
        if let limit = availability.maxReplicaAge { maxReplicaAge = .init(milliseconds: limit.wholeMilliseconds) }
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
        unpublish = try message.unpublish.hostPorts("unpublish")
        clusterPorts = try message.clusterPorts.ports("cluster_ports")
        removedClusterPorts = try message.removedClusterPorts.hostPorts("removed_cluster_ports")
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
        if message.hasKernel { kernel = message.kernel }
        if message.hasRestart { restart = try RestartPolicy(message.restart) }
        labels = message.labels
        removedLabels = message.removedLabels
        if message.hasDescription_p { description = message.description_p }
        environment = message.environment
        removedEnvironment = message.removedEnvironment
        secrets = try SecretChange(message.secrets)
        driver = try DriverChoice.optional(message.driver, "driver")
        if message.hasStopTimeout {
            stopTimeout = .milliseconds(try message.stopTimeout.milliseconds("stop_timeout"))
        }
        if message.hasProtected { protected = message.protected }
        life = try MachineLifeChange(message)
    }
}

extension MachineLifeChange {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    init(_ message: Covey_V1_UpdateVirtualMachineRequest) throws(CoveyError) {
        self.init()
        if message.hasHealth { health = try HealthChange(message.health) }
        if message.hasTtl {
            let ttl = try message.ttl.milliseconds("ttl")
            expiry = ttl == 0 ? .never : .after(.milliseconds(ttl))
        }
        if message.hasIdleStop { idleStop = try IdleChange(message.idleStop, "idle_stop") }
        if message.hasIdle { idle = try IdleChange(message.idle, "idle") }
        if message.hasStartAtBoot { startAtBoot = message.startAtBoot }
        onHostShutdown = try HostShutdownAction.optional(message.onHostShutdown, "on_host_shutdown")
        onExpiry = try ExpiryAction.optional(message.onExpiry, "on_expiry")
        availability.onPartition = try PartitionPolicy.optional(message.onPartition, "on_partition")
        if message.hasReplicate {
            availability.replicate = .milliseconds(try message.replicate.milliseconds("replicate"))
        }
        if message.hasMaxReplicaAge {
            availability.maxReplicaAge = .milliseconds(try message.maxReplicaAge.milliseconds("max_replica_age"))
        }
        try check()
    }
}

extension [String] {
    fileprivate func hostPorts(_ field: String) throws(CoveyError) -> [HostPort] {
        try converted { text throws(CoveyError) in
            guard let list = HostPort.list(text) else {
                throw CoveyError(.invalid, "\(field) \"\(text)\" is not a valid port")
            }
            return list
        }.flatMap(\.self)
    }
}

extension Google_Protobuf_Duration {
    /// Never is 0.
    package init(_ change: IdleChange) {
        switch change {
        case .never: self.init(milliseconds: 0)
        case .after(let time): self.init(milliseconds: time.wholeMilliseconds)
        }
    }
}

extension IdleChange {
    /// Errors: ``ErrorCode/invalid`` naming the field.
    package init(_ message: Google_Protobuf_Duration, _ field: String) throws(CoveyError) {
        let milliseconds = try message.milliseconds(field)
        self = milliseconds == 0 ? .never : .after(.milliseconds(milliseconds))
    }
}
