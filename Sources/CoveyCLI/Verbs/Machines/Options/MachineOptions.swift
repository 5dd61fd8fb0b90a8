internal import ArgumentParser
internal import CoveyAPI
internal import CoveyModel
internal import CoveySystem

/// What `run` and `vm create` say of a machine.
struct MachineOptions: ParsableArguments, Sendable {
    @Option(help: "Its name; chosen where it is left out.")
    var name: String?

    @Option(help: "The kernel; the default one where it is left out.")
    var kernel: String?

    @Option(help: "Virtual CPUs.")
    var cpus: Int?

    @Option(name: [.long, .customShort("m")], help: "Memory, such as 512M.")
    var memory: ByteCount?

    @Option(help: "Size of the root disk, such as 4G (default: 10G, sparse).")
    var disk: ByteCount?

    @Option(help: "A volume and where the VM sees it, as NAME:PATH or NAME:PATH:ro.")
    var volume: [VolumeMount] = []

    @Option(help: "A disk that lives and dies with the VM, as SIZE or SIZE:PATH; the path is /scratch.")
    var scratch: ScratchDisk?

    @Option(help: "A directory of the host and where the VM sees it live, as HOSTDIR:PATH or HOSTDIR:PATH:ro.")
    var share: [SharedFolder] = []

    @OptionGroup var networks: MachineNetworkOptions

    @OptionGroup var environment: EnvironmentOptions

    @Option(
        help: "A file that it gets before its program begins for the first time, as HOST:GUEST or HOST:GUEST:MODE.")
    var file: [FileArgument] = []

    @Option(
        name: .customLong("user-data"),
        help: "A file for cloud-init, which the image has to have: what it does at the VM's first boot.",
        completion: .file())
    var userData: String?

    @Option(
        name: .customLong("ssh-key"),
        help: "A file of public keys of ssh that may log in by covey ssh and NAME.vm, beside your own. Repeatable.",
        completion: .file())
    var sshKey: [String] = []

    @Option(name: [.long, .customShort("l")], help: "Set a label, as KEY=VALUE. Repeatable.")
    var label: [KeyValue] = []

    @Option(help: "What happens after a crash: never, on-failure, on-failure:N or always.")
    var restart: RestartPolicy?

    @Option(help: "The VMM: qemu, firecracker or cloud-hypervisor.")
    var driver: DriverName?

    @Option(help: "The accelerator: auto, kvm or tcg.")
    var accel: Accelerator?

    @Option(
        help: "When it counts as ready: image, agent, booted, or a probe: exec:COMMAND, tcp:PORT, http:PORT/PATH.")
    var ready: ReadyArgument?

    @Option(help: "What it is for, for people.")
    var description: String?

    @Flag(help: "Keep it from being deleted until that is taken back (vm protect --off).")
    var protect = false
    @OptionGroup var health: HealthOptions
    @OptionGroup var life: MachineLifeOptions
    @OptionGroup var runtime: MachineRuntimeOptions

    @Flag(name: .customLong("no-start"), help: "Make it without starting it.")
    var noStart = false

    @Option(help: "What to wait for: created, running or ready.")
    var wait: CreateGoal?

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    /// The files that the options name, read. Errors: ``ErrorCode/notFound``; ``ErrorCode/exhausted`` for large ones.
    ///
    /// - Parameter other: The name of one of several machines; nil is ``name``.
    func files(of other: String? = nil) async throws -> [MachineFile] {
        let (named, seed) = (file, userData.map { CloudSeed(userData: $0, name: other ?? name) })
        guard !named.isEmpty || seed != nil else { return [] }
        let files = try await BlockingPool("covey-files").run { () throws -> [MachineFile] in
            try named.map { try $0.read() } + (seed?.files() ?? [])
        }
        try MachineFile.check(files)
        return files
    }

    /// The request that the options mean, but for ``files()``.
    func request(image: String, program: Program?, removeWhenStopped: Bool = false) throws -> MachineRequest {
        var request = MachineRequest(image: image)
        request.name = name
        request.kernel = kernel
        request.cpus = cpus
        request.memory = memory
        request.disk = disk
        request.volumes = volume
        request.scratch = scratch
        request.shares = try share.map { try SharePlace(named: $0).folder }
        try networks.apply(to: &request)
        request.sshKeys = try sshKey.flatMap { try PublicKeys.read($0) }
        request.environment = try environment.variables()
        request.labels = label.map
        request.restart = restart
        request.driver = driver
        request.accel = accel
        request.ready = ready?.check
        request.readyProbe = ready?.probe
        try health.apply(to: &request)
        try life.apply(to: &request)
        try runtime.apply(to: &request)
        request.noStart = noStart
        request.description = description
        request.protected = protect
        request.program = program
        request.removeWhenStopped = removeWhenStopped
        return request
    }
}
