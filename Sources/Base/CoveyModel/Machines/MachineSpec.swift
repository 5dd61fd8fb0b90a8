/// The desired state of a VM. Property names are stored and printed keys.
package struct MachineSpec: Hashable, Codable, Sendable {
    /// The desired state. Whoever sets it ends a sleep.
    package var wanted: WantedState { didSet { sleeps = false } }
    /// The image name as the user wrote it.
    package var image: String
    /// The image that the name resolved to at creation.
    package var imageID: ImageID?
    /// The kernel name; nil is the default kernel at creation.
    package var kernel: String?
    /// The kernel that was chosen.
    package var kernelID: KernelID?
    /// The kernel that replaces it at the next boot.
    package var nextKernel: KernelChoice?
    /// Virtual CPUs.
    package var cpus: Int
    /// Memory.
    package var memory: ByteCount
    /// Size of the root disk; nil is the default.
    package var disk: ByteCount?
    /// Attached volumes, in device order.
    @EmptyWhenAbsent package var volumes: [VolumeMount]
    /// A temporary disk that is deleted with the VM.
    package var scratch: ScratchDisk?
    /// Shared host directories. The daemon sets their tags and credentials.
    @EmptyWhenAbsent package var shares: [SharedFolder]
    /// Interfaces, in device order; empty is no network.
    @EmptyWhenAbsent package var networks: [NetworkAttachment]
    /// Host ports published on the first interface.
    @EmptyWhenAbsent package var ports: [PublishedPort]
    /// Ports that every node forwards to the first interface.
    @EmptyWhenAbsent package var clusterPorts: [PublishedPort] = []
    /// The egress policy; nil inherits that of its networks.
    package var egress: EgressPolicy?
    /// Rate limit per interface and direction; nil is unlimited.
    package var networkLimit: TrafficLimit?
    /// Rate limit per disk; nil is unlimited.
    package var diskLimit: TrafficLimit?
    /// The VMM; nil is the node's default.
    package var driver: DriverName?
    /// How ``driver`` is chosen; nil if the creator named it, or it is QEMU by default.
    package var driverSelection: DriverSelection?
    /// The accelerator.
    package var accel: Accelerator
    /// Whether a guest under KVM can run VMs of its own.
    @FalseWhenAbsent package var nested: Bool = false
    /// The restart policy.
    package var restart: RestartPolicy
    /// The main process; the VM stops when it exits. Nil runs the image's init, or else its entrypoint.
    package var program: Program?
    /// Environment of every process that the agent starts.
    package var environment: [String: String]
    /// Files written before the main process first starts.
    @EmptyWhenAbsent package var files: [MachineFile]
    /// Whether the daemon deletes it when it has stopped.
    package var removeWhenStopped: Bool
    /// When it counts as ready.
    package var ready: ReadyCheck
    /// The probe, where ``ready`` is ``ReadyCheck/probe``.
    package var readyProbe: Probe?
    /// How long a stop may take before it is forced, in milliseconds.
    package var stopTimeoutMilliseconds: Int64
    /// Whether a stop skips the graceful shutdown.
    package var forceStop: Bool
    /// Whether a forced stop also skips the flush. Set both through ``stopMode``.
    @FalseWhenAbsent package var powersOff = false
    /// Whether a stop saves the memory for the next start.
    @FalseWhenAbsent package var suspends: Bool
    /// Whether the next start discards saved memory and boots.
    @FalseWhenAbsent package var startsCold: Bool
    /// Incremented by each `start`.
    package var startRequest: Int64
    /// Incremented by each `restart`.
    package var restartRequest: Int64
    /// Whether the VM is being deleted. See ``markDeleted(because:)``.
    package private(set) var deleting: Bool
    /// The name of its ``DeletionReason``; nil if an older version has marked it.
    package private(set) var deletionReason: String?
    /// A free-form description.
    package var description: String?
    /// Whether deletion is refused.
    @FalseWhenAbsent package var protected: Bool
    /// The VM that it was cloned from.
    package var source: MachineSource?
    /// The health check.
    package var health: HealthCheck?
    /// When the daemon deletes it; nil is never.
    package var expiresAt: Timestamp?
    /// Replaces ``expiresAt`` when it next runs.
    package var pendingTTL: PendingTTL?
    /// Idle time after which the daemon stops it; nil is never.
    package var idleStopMilliseconds: Int64?
    /// Idle time after which it sleeps; nil is never.
    package var idleMilliseconds: Int64?
    /// Whether it is suspended for being idle. See ``isAsleep``.
    @FalseWhenAbsent package var sleeps = false
    /// If set, every suspend is a sleep, and a wake gives it this TTL.
    package var autoResumeMilliseconds: Int64?
    /// Whether it starts at every host boot.
    @FalseWhenAbsent package var startAtBoot: Bool
    /// The action at host shutdown; nil is ``HostShutdownAction/stop``.
    package var onHostShutdown: HostShutdownAction?
    /// What happens when its time to live ends; nil deletes it.
    package var onExpiry: ExpiryAction?
    /// Set while its host shuts down.
    package var hold: HostHold?
    /// Additional authorized SSH public keys, one line each.
    @EmptyWhenAbsent package var sshKeys: [String]
    /// The most recent fork request.
    package var fork: ForkRequest?
    /// The VM or snapshot that it was forked or restored from.
    package var origin: MachineOrigin?
    /// The pool in which it is idle.
    package var pool: PoolID?
    /// The snapshot schedule.
    package var snapshots: SnapshotSchedule?
    /// The backup schedule.
    package var backups: BackupSchedule?
    /// How its processes are run; nil is as the image says.
    package var runtime: RuntimeOptions?
    /// Where it may run; nil is anywhere, with the lowest priority.
    package var placement: Placement?
    /// The most recent request to move it.
    package var migration: MigrationRequest?
    /// The attempt that it runs. Such a VM starts once, and is deleted when it has stopped.
    package var task: TaskAssignment?
    /// The service that it is a replica of.
    package var service: ServiceMembership?
    /// The exec that is the command of a VM from a pool. With ``removeWhenStopped``, its exit deletes the VM.
    package var commandExec: String?
    /// CPU time that the VMM may use; nil is no limit.
    package var cpuLimit: CPULimit?
    /// Whether its ports and volumes pass between it and other such VMs, to the one that starts.
    @FalseWhenAbsent package var claimsAtStart = false
    /// Whether each fork gets its own copy of the writable volumes.
    @FalseWhenAbsent package var forksVolumes = false
    /// Whether the egress proxy shows it certificates of its tenant's CA. A VM of an earlier release, and its copies,
    /// keep the store's CA, which their processes may have loaded.
    @FalseWhenAbsent package var hasTenantCA = false
    /// Whether ``removeWhenStopped`` waits for its creator to attach to its program.
    @FalseWhenAbsent package var awaitsAttach = false
    /// Data of the tool that created it, with no effect on the VM.
    package var annotations: [String: String]?
    /// Ports that it claims at its next start, and that are not in ``ports`` until then.
    @EmptyWhenAbsent package var unclaimedPorts: [PublishedPort] = []
    /// Volumes that it claims at its next start, and that are not in ``volumes`` until then.
    @EmptyWhenAbsent package var unclaimedVolumes: [VolumeMount] = []

    /// Creates a spec with the defaults of `covey vm create`.
    package init(
        image: String, wanted: WantedState = .running, cpus: Int = 1, memory: ByteCount = .mebibytes(256),
        disk: ByteCount? = nil, kernel: String? = nil, driver: DriverName? = nil, accel: Accelerator = .auto,
        restart: RestartPolicy = .never, program: Program? = nil, environment: [String: String] = [:],
        removeWhenStopped: Bool = false, ready: ReadyCheck = .image, stopTimeout: Duration = .seconds(10)
    ) {
        self.wanted = wanted
        self.image = image
        self.cpus = cpus
        self.memory = memory
        self.disk = disk
        _volumes = EmptyWhenAbsent(wrappedValue: [])
        _networks = EmptyWhenAbsent(wrappedValue: [])
        _ports = EmptyWhenAbsent(wrappedValue: [])
        _shares = EmptyWhenAbsent(wrappedValue: [])
        _files = EmptyWhenAbsent(wrappedValue: [])
        _sshKeys = EmptyWhenAbsent(wrappedValue: [])
        self.kernel = kernel
        self.driver = driver
        self.accel = accel
        self.restart = restart
        self.program = program
        self.environment = environment
        self.removeWhenStopped = removeWhenStopped
        self.ready = ready
        stopTimeoutMilliseconds = stopTimeout.wholeMilliseconds
        forceStop = false
        startRequest = wanted == .running ? 1 : 0
        restartRequest = 0
        deleting = false
        _protected = FalseWhenAbsent(wrappedValue: false)
        _startAtBoot = FalseWhenAbsent(wrappedValue: false)
        _suspends = FalseWhenAbsent(wrappedValue: false)
        _startsCold = FalseWhenAbsent(wrappedValue: false)
    }

    /// Asks for the VM's deletion, and is the only way to. Returns false, and changes nothing, if it is protected.
    @discardableResult
    package mutating func markDeleted(because reason: DeletionReason) -> Bool {
        if deleting { return true }
        guard !isProtected || reason == .failedCreation else { return false }
        deleting = true
        deletionReason = reason.rawValue
        return true
    }

    /// Sets what a message or another spec says about its deletion.
    package mutating func copyDeletion(isDeleting: Bool, reason: String?) {
        deleting = isDeleting
        deletionReason = reason
    }

    /// How long a stop may take before it is forced.
    package var stopTimeout: Duration { .milliseconds(stopTimeoutMilliseconds) }

    /// Its published ports and cluster ports, which share permissions, quota and limits.
    package var hostPorts: [PublishedPort] { ports + clusterPorts }

    /// Idle time after which the daemon stops it; nil is never.
    package var idleStop: Duration? { idleStopMilliseconds.map { .milliseconds($0) } }
}

/// The options of a new VM. The daemon chooses a default for each nil.
package struct MachineRequest: Hashable, Sendable {
    /// Nil lets the daemon choose.
    package var name: String?
    /// Labels.
    package var labels: [String: String] = [:]
    /// The image name as the user wrote it.
    package var image: String
    /// The kernel name; nil is the default kernel at creation.
    package var kernel: String?
    /// Virtual CPUs.
    package var cpus: Int?
    /// Memory.
    package var memory: ByteCount?
    /// Size of the root disk; nil is the default.
    package var disk: ByteCount?
    /// Attached volumes, in device order.
    package var volumes: [VolumeMount] = []
    /// A temporary disk that is deleted with the VM.
    package var scratch: ScratchDisk?
    /// Shared host directories. The daemon sets their tags and credentials.
    package var shares: [SharedFolder] = []
    /// Interfaces, in device order. Nil is the tenant's default network if available; empty is none.
    package var networks: [NetworkAttachment]?
    /// Host ports published on the first interface.
    package var ports: [PublishedPort] = []
    /// Ports that every node forwards to the first interface.
    package var clusterPorts: [PublishedPort] = []
    /// The egress policy; nil inherits that of its networks.
    package var egress: EgressPolicy?
    /// Rate limit per interface and direction; nil is unlimited.
    package var networkLimit: TrafficLimit?
    /// Rate limit per disk; nil is unlimited.
    package var diskLimit: TrafficLimit?
    /// The VMM.
    package var driver: DriverChoice?
    /// The accelerator.
    package var accel: Accelerator?
    /// Whether a guest under KVM can run VMs of its own.
    package var nested = false
    /// The restart policy.
    package var restart: RestartPolicy?
    /// The main process; the VM stops when it exits. Nil runs the image's init, or else its entrypoint.
    package var program: Program?
    /// Environment of every process that the agent starts.
    package var environment: [String: String] = [:]
    /// Files written before the main process first starts.
    package var files: [MachineFile] = []
    /// Additional authorized SSH public keys, one line each.
    package var sshKeys: [String] = []
    /// Whether the daemon deletes it when it has stopped.
    package var removeWhenStopped = false
    /// The readiness check; nil is ``ReadyCheck/image``.
    package var ready: ReadyCheck?
    /// The probe, where ``ready`` is ``ReadyCheck/probe``.
    package var readyProbe: Probe?
    /// How long a stop may take before it is forced.
    package var stopTimeout: Duration?
    /// Whether it is created stopped.
    package var noStart = false
    /// Whether its first start uses no boot template.
    package var cold = false
    /// A free-form description.
    package var description: String?
    /// Whether deletion is refused.
    package var protected = false
    /// The health check.
    package var health: HealthCheck?
    /// Changes or removes the image's health check, which the VM gets if ``health`` is nil.
    package var imageHealth: HealthChange?
    /// How its processes are run; nil is as the image says.
    package var runtime: RuntimeOptions?
    /// Time from creation to deletion; nil is never.
    package var ttl: Duration?
    /// Whether ``ttl`` counts from when the VM runs.
    package var ttlFromStart = false
    /// Idle time after which the daemon stops it; nil is never.
    package var idleStop: Duration?
    /// Idle time after which it sleeps; nil is never.
    package var idle: Duration?
    /// See ``MachineSpec/autoResumeMilliseconds``.
    package var autoResume: Duration?
    /// Whether it starts at every host boot.
    package var startAtBoot = false
    /// The action at host shutdown; nil is ``HostShutdownAction/stop``.
    package var onHostShutdown: HostShutdownAction?
    /// What happens when its time to live ends; nil deletes it.
    package var onExpiry: ExpiryAction?
    /// Where it may run.
    package var placement = Placement()
    /// CPU time that the VMM may use; nil is no limit.
    package var cpuLimit: CPULimit?
    /// Whether its ports and volumes pass between it and other such VMs, to the one that starts.
    package var claimsAtStart = false
    /// Whether each fork gets its own copy of the writable volumes.
    package var forksVolumes = false
    /// Data of the tool that created it, with no effect on the VM.
    package var annotations: [String: String]?
    /// Whether each port that the image exposes is published on a free loopback port.
    package var publishesAll = false
    /// See ``MachineSpec/awaitsAttach``.
    package var awaitsAttach = false

    /// A request for a VM from an image.
    package init(image: String) { self.image = image }
}

extension MachineRequest {
    /// ``runtime`` with defaults in place of nil.
    package var runtimeOptions: RuntimeOptions {
        get { runtime ?? RuntimeOptions() }
        set { runtime = newValue.unlessDefault }
    }

    /// Applies health options: with a probe they define a check, and without one they modify the image's.
    package mutating func setHealth(_ options: HealthChange?) throws(CoveyError) {
        guard let options else { return }
        if options.action != nil {
            (health, imageHealth) = (try options.applied(to: nil), nil)
        } else {
            imageHealth = options.isRemoved ? .removal : options
        }
    }
}

extension MachineSpec {
    /// The spec for a request, with the given defaults. Nothing is validated, and no name is resolved.
    package init(_ request: MachineRequest, cpus: Int, memory: ByteCount, accel: Accelerator) {
        self.init(
            image: request.image, wanted: request.noStart ? .stopped : .running, cpus: request.cpus ?? cpus,
            memory: request.memory ?? memory, disk: request.disk, kernel: request.kernel,
            accel: request.accel ?? accel, restart: request.restart ?? .never, program: request.program,
            environment: request.environment, removeWhenStopped: request.removeWhenStopped,
            ready: request.ready ?? (request.readyProbe == nil ? .image : .probe))
        if let choice = request.driver { setDriver(choice) }
        readyProbe = request.readyProbe
        volumes = request.volumes
        scratch = request.scratch
        shares = request.shares
        ports = request.ports
        clusterPorts = request.clusterPorts
        egress = request.egress
        networkLimit = request.networkLimit
        diskLimit = request.diskLimit
        files = request.files
        sshKeys = request.sshKeys
        protected = request.protected
        startsCold = request.cold
        nested = request.nested
        (cpuLimit, annotations) = (request.cpuLimit, request.annotations)
        (claimsAtStart, forksVolumes) = (request.claimsAtStart, request.forksVolumes)
        awaitsAttach = request.awaitsAttach && request.removeWhenStopped
        health = request.health
        startAtBoot = request.startAtBoot
        (onHostShutdown, onExpiry) = (request.onHostShutdown, request.onExpiry)
        if request.ttlFromStart { pendingTTL = request.ttl.map { PendingTTL($0, action: request.onExpiry) } }
        networks = request.networks ?? []
        description = request.description.flatMap { $0.isEmpty ? nil : $0 }
        runtime = request.runtime?.unlessDefault
        placement = request.placement.unlessDefault
        idleStopMilliseconds = request.idleStop?.wholeMilliseconds
        idleMilliseconds = request.idle?.wholeMilliseconds
        autoResumeMilliseconds = request.autoResume?.wholeMilliseconds
        if let limit = request.stopTimeout { stopTimeoutMilliseconds = limit.wholeMilliseconds }
    }
}
