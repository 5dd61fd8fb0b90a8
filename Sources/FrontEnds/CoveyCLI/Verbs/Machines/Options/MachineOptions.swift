internal import ArgumentParser
internal import CoveyModel

/// The VM options of `run`, `vm create` and `workspace open`. A class for the same reason as ``GlobalOptions``.
/// Its `Sendable` is unchecked because the parser needs `var`s. They are set only by parsing, before it is shared.
final class MachineOptions: ParsableArguments, @unchecked Sendable {
    @Option(help: "Name of the VM (default: generated).") var name: String?
    @Option(.labels, short: "l", note: "Use KEY=VALUE.") var label: [KeyValue] = []
    @Option(.description) var description: String?
    @Flag(.protected) var protect = false
    @Flag(.noStart) var noStart = false
    @Flag(.cold) var cold = false
    @Option(help: "State to wait for.") var wait: CreateGoal?
    @Option(help: "Maximum time to wait, such as 90s.") var timeout: DurationArgument?

    @OptionGroup(title: "Resource options") var resources: Resources
    @OptionGroup(title: "Storage options") var storage: Storage
    @OptionGroup(title: "Network options") var networks: Networking
    @OptionGroup(title: "Process options") var environment: EnvironmentOptions
    @OptionGroup(title: "Process options") var runtime: Runtime
    @OptionGroup(title: "Lifecycle options") var lifecycle: Lifecycle
    @OptionGroup(title: "Health check options") var health: HealthOptions
    @OptionGroup(title: "Placement options") var placement: PlacementOptions

    /// Reads the first-boot files.
    func files() async throws -> [MachineFile] {
        try await HostFile.load(storage.file, userData: storage.userData, name: name)
    }

    /// The create request, without ``files()``.
    func request(image: String, program: Program?, removeWhenStopped: Bool = false) throws -> MachineRequest {
        var request = MachineRequest(image: image)
        request.program = program
        request.removeWhenStopped = removeWhenStopped
        request.name = name
        request.labels = label.map
        request.description = description
        request.protected = protect
        request.noStart = noStart
        request.cold = cold
        resources.apply(to: &request)
        try storage.apply(to: &request)
        try networks.apply(to: &request)
        request.environment = try environment.variables()
        try runtime.apply(to: &request)
        try lifecycle.apply(to: &request)
        request.placement = placement.placement
        try request.setHealth(health.change())
        if placement.restartsFromImage {
            Standard.error("covey: after a failover the VM starts from its image; --replicate 1m keeps its disk\n")
        }
        return request
    }

    struct Resources: ParsableArguments, Sendable {
        @Option(.cpus, note: "A fraction such as 0.5 is rounded up, and sets --cpu-limit.") var cpus: CPULimit?
        @Option(.cpuLimit) var cpuLimit: CPULimit?
        @Option(.memory, short: "m") var memory: ByteCount?
        @Option(.kernel) var kernel: String?
        @Option(.driver) var driver: DriverChoice?
        @Option(.accel) var accel: Accelerator?
        @Flag(.nested) var nested = false

        func apply(to request: inout MachineRequest) {
            request.cpus = cpus?.cpus
            request.cpuLimit = cpuLimit ?? cpus.flatMap { $0.isWhole ? nil : $0 }
            request.memory = memory
            request.kernel = kernel
            request.driver = driver
            request.accel = accel
            request.nested = nested
        }
    }

    struct Storage: ParsableArguments, Sendable {
        @Option(.disk) var disk: ByteCount?
        @Option(.diskLimit) var diskLimit: DiskLimitArgument?
        @Option(.volumes, note: "With run, PATH alone creates an anonymous volume.") var volume: [VolumeMount] = []
        @Option(.shares) var share: [SharedFolder] = []
        @Option(.scratch) var scratch: ScratchDisk?
        @Option(.tmpfs) var tmpfs: [String] = []
        @Option(.shmSize) var shmSize: ByteCount?
        @Option(.files) var file: [HostFile] = []
        @Option(.userData, completion: .file()) var userData: String?
        @Flag(.readOnly) var readOnly = false

        func apply(to request: inout MachineRequest) throws {
            request.disk = disk
            request.diskLimit = diskLimit.flatMap { $0.limit == TrafficLimit() ? nil : $0.limit }
            request.volumes = volume
            request.shares = try share.map { try SharePlace(named: $0).folder }
            request.scratch = scratch
            request.runtimeOptions.readOnlyRoot = readOnly
            request.runtimeOptions.tmpfs = try tmpfs.map { try TmpfsMount(text: $0) }
            if let shmSize { request.runtimeOptions.tmpfs.append(TmpfsMount(sharedMemory: shmSize)) }
        }
    }

    struct Networking: ParsableArguments, Sendable {
        @Option(.networks, note: "Replaces the default network; none disables networking.")
        var network: [NetworkArgument] = []
        @Option(.ports, short: "p") var publish: [PublishArgument] = []
        @Option(.clusterPorts) var clusterPort: [PublishArgument] = []
        @Option(.egress) var egress: EgressPolicy?
        @Option(.networkLimit) var networkLimit: NetworkLimitArgument?
        @Option(.hostname) var hostname: String?
        @Option(.extraHosts) var addHost: [ExtraHost] = []
        @Flag(.isolated) var isolated = false
        @Flag(
            name: [.customShort("P"), .long], help: "Publish each port that the image exposes on a free loopback port.")
        var publishAll = false
        @Option(.sshKeys, completion: .file()) var sshKey: [String] = []

        func validate() throws { _ = try network.networks() }

        func apply(to request: inout MachineRequest) throws {
            request.networks = try network.networks()
            request.ports = publish.flatMap(\.ports)
            request.clusterPorts = clusterPort.flatMap(\.ports)
            request.egress = egress
            request.networkLimit = networkLimit.flatMap { $0.limit == TrafficLimit() ? nil : $0.limit }
            request.runtimeOptions.hostname = hostname
            request.runtimeOptions.extraHosts = addHost
            request.runtimeOptions.isolated = isolated
            request.publishesAll = publishAll
            request.sshKeys = try sshKey.flatMap { try PublicKeys.read($0) }
        }
    }

    struct Runtime: ParsableArguments, Sendable {
        @Option(.user, short: "u") var user: String?
        @Option(.workdir, short: "w") var workdir: String?
        @Option(.ulimits) var ulimit: [String] = []
        @Option(.sysctls, note: "Use NAME=VALUE.") var sysctl: [KeyValue] = []
        @Flag(name: .customLong("init"), inversion: .prefixedNo, help: "Run the command under an init, or as PID 1.")
        var usesInit = true
        @OptionGroup var secrets: SecretOptions

        func apply(to request: inout MachineRequest) throws {
            request.runtimeOptions.user = user
            request.runtimeOptions.workingDirectory = workdir
            request.runtimeOptions.ulimits = try ulimit.map { try ResourceLimit(text: $0) }
            if !sysctl.isEmpty { request.runtimeOptions.sysctls = sysctl.map }
            request.runtimeOptions.noInit = !usesInit
            request.runtimeOptions.secrets = try secrets.uses()
        }
    }

    struct Lifecycle: ParsableArguments, Sendable {
        @Option(.restart) var restart: RestartPolicy?
        @Option(.ready) var ready: ReadyArgument?
        @Option(.stopSignal) var stopSignal: String?
        @Option(.stopTimeout) var stopTimeout: GracePeriod?
        @Option(.ttl) var ttl: TimeOrNone?
        @Option(.idle) var idle: TimeOrNone?
        @Option(.idleStop) var idleStop: TimeOrNone?
        @Flag(.startAtBoot) var startAtBoot = false
        @Flag(.claimAtStart) var claimAtStart = false
        @Flag(.forkVolumes) var forkVolumes = false
        @Option(.onExpiry) var onExpiry: ExpiryAction?
        @Option(.onHostShutdown) var onHostShutdown: HostShutdownArgument?

        func apply(to request: inout MachineRequest) throws {
            request.restart = restart
            (request.ready, request.readyProbe) = (ready?.check, ready?.probe)
            request.runtimeOptions.stopSignal = stopSignal
            request.stopTimeout = stopTimeout?.duration
            request.ttl = ttl?.duration
            request.idle = idle?.duration
            request.idleStop = idleStop?.duration
            request.startAtBoot = startAtBoot
            (request.claimsAtStart, request.forksVolumes) = (claimAtStart, forkVolumes)
            request.onExpiry = onExpiry
            request.onHostShutdown = try onHostShutdown?.action
        }
    }
}

/// The health check options, for both creating and updating a VM.
struct HealthOptions: ParsableArguments, Sendable {
    @Option(.health) var health: HealthArgument?
    @Option(.healthPeriod) var period: DurationArgument?
    @Option(.healthTimeout) var timeout: DurationArgument?
    @Option(.healthStartPeriod) var startPeriod: DurationArgument?
    @Option(.healthFailures) var failures: Int?
    @Option(.healthSuccesses) var successes: Int?
    @Option(.healthAction) var then: HealthAction?

    /// Nil if no option is given.
    func change() -> HealthChange? {
        var change = HealthChange()
        if let health { change.setProbe(health.action) }
        change.period = period?.duration
        change.timeout = timeout?.duration
        change.startPeriod = startPeriod?.duration
        change.failures = failures
        change.successes = successes
        change.then = then
        return change.isEmpty ? nil : change
    }
}

/// The VM options of `vm set`. A class for the same reason as ``GlobalOptions``.
/// Its `Sendable` is unchecked because the parser needs `var`s. They are set only by parsing, before it is shared.
final class MachineChangeOptions: ParsableArguments, @unchecked Sendable {
    @Option(help: "Kernel for the next boot, or default for the default kernel.") var kernel: String?
    @Option(.cpus) var cpus: Int?
    @Option(.memory, short: "m") var memory: ByteCount?
    @Option(.driver) var driver: DriverChoice?
    @Option(.disk) var disk: ByteCount?
    @Option(.diskLimit) var diskLimit: DiskLimitArgument?
    @Option(.volumes) var volume: [VolumeMount] = []
    @Option(help: "Detach a volume; fails if it is in use. Repeatable.") var noVolume: [String] = []
    @Option(.networks, note: "Replaces the VM's networks; none removes all.") var network: [NetworkArgument] = []
    @Option(.ports, short: "p") var publish: [PublishArgument] = []
    @Option(help: "Unpublish a port or range: [BIND:]HOST[/udp]. Repeatable.") var unpublish: [UnpublishArgument] = []
    @Option(.clusterPorts) var clusterPort: [PublishArgument] = []
    @Option(help: "Remove a cluster port or range: [BIND:]HOST[/udp]. Repeatable.")
    var noClusterPort: [UnpublishArgument] = []
    @Option(.egress, note: "Use network to inherit the policy of its networks.") var egress: EgressChoice?
    @Option(.networkLimit) var networkLimit: NetworkLimitArgument?
    @Option(.env, short: "e", note: "Use KEY=VALUE, or KEY- to remove one.") var env: [KeyChange] = []
    @OptionGroup var secrets: SecretOptions
    @Option(help: "Take away the secret in a variable or at a path. Repeatable.") var noSecret: [String] = []
    @Option(.labels, short: "l", note: "Use KEY=VALUE, or KEY- to remove one.") var label: [KeyChange] = []
    @Option(.description, note: "An empty value removes it.") var description: String?
    @Option(.restart) var restart: RestartPolicy?
    @Option(.stopTimeout) var stopTimeout: GracePeriod?
    @Option(help: "Delete the VM this long from now, such as 2h, or none.") var ttl: TimeOrNone?
    @Option(.idle) var idle: TimeOrNone?
    @Option(.idleStop) var idleStop: TimeOrNone?
    @Flag(.startAtBoot) var startAtBoot: Bool?
    @Option(.onExpiry) var onExpiry: ExpiryAction?
    @Option(.onHostShutdown) var onHostShutdown: HostShutdownArgument?
    @OptionGroup var health: HealthOptions
    @OptionGroup var availability: AvailabilityOptions

    /// The update request.
    func change() throws -> MachineChange {
        var change = MachineChange()
        change.egress = egress
        change.secrets.added = try secrets.uses()
        change.secrets.removed = noSecret
        change.publish = publish.flatMap(\.ports)
        change.unpublish = unpublish.flatMap(\.ports)
        change.clusterPorts = clusterPort.flatMap(\.ports)
        change.removedClusterPorts = noClusterPort.flatMap(\.ports)
        change.networkLimit = networkLimit?.limit
        change.diskLimit = diskLimit?.limit
        change.networks = try network.networks()
        change.driver = driver
        change.kernel = kernel
        change.cpus = cpus
        change.memory = memory
        change.disk = disk
        change.attach = volume
        change.detach = noVolume
        change.restart = restart
        (change.labels, change.removedLabels) = try label.changes("--label")
        change.description = description
        (change.environment, change.removedEnvironment) = try env.changes("--env")
        change.stopTimeout = stopTimeout?.duration
        change.life.health = health.change()
        if let ttl { change.life.expiry = ttl.duration.map { .after($0) } ?? .never }
        if let idle { change.life.idle = idle.duration.map { .after($0) } ?? .never }
        if let idleStop { change.life.idleStop = idleStop.duration.map { .after($0) } ?? .never }
        change.life.startAtBoot = startAtBoot
        change.life.availability = availability.change
        change.life.onExpiry = onExpiry
        change.life.onHostShutdown = try onHostShutdown?.action
        return change
    }
}

extension CPULimit: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}
