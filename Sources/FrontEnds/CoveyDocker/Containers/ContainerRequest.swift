internal import CoveyBuild
internal import CoveyHTTP
internal import CoveyModel

/// Translates the body of a create into a VM's request, without I/O.
struct ContainerRequest {
    let body: Fields
    let host: Fields
    let image: ImageConfiguration
    @Boxed var vm: MachineRequest
    var warnings: [String]
    var steps = RunSteps(createsVolumes: true)
    /// The containers whose namespaces it joins.
    var joined: [(namespace: WritableKeyPath<KernelSharing, MachineID?>, container: String)] = []
    /// Host directories that are created if they are missing.
    var directories: [String] = []
    /// The VM's devices that a bind mount names.
    var boundDevices: [String] = []
    /// `CONTAINER[:ALIAS]`.
    var links: [String] = []
    /// The options of named volumes: those that exist, and those that the request gives for creating them.
    var volumeOptions: [String: VolumeOptions]
    /// See ``Container/boundVolumes``.
    var boundVolumes: [String: String] = [:]
    /// The driver options of its endpoints, by the client's names of the networks.
    var endpointOptions: [String: [String: String]] = [:]
    /// Whether the host name was added to the aliases.
    var addsHostname = false

    /// - Parameters:
    ///   - inherited: The containers of `VolumesFrom`, and whether their mounts are to be read-only.
    ///   - volumes: The options of the volumes that exist.
    init(
        _ body: Fields, image: ImageConfiguration, named name: String, id: String, settings: DockerSettings,
        inheriting inherited: [(MachineSpec, readOnly: Bool)] = [], volumes: [String: VolumeOptions] = [:]
    ) throws {
        volumeOptions = volumes
        self.body = body
        self.image = image
        host = try body.object("HostConfig")
        warnings = try HostOptions.check(host)
        vm = MachineRequest(image: name)
        (vm.noStart, vm.claimsAtStart, vm.forksVolumes, vm.labels) = (true, true, true, try body.markedLabels())
        steps.importsKernel = true
        vm.runtimeOptions.kernelSharing = KernelSharing()
        try addNamespace(\.ipc, "IpcMode", own: ["private", "shareable", "host"], "raise --shm-size")
        try addNamespace(\.pid, "PidMode", own: [], "run the program on the host")
        try addResources(memory: settings.memory)
        try addLifecycle()
        try addHealthCheck()
        try addMounts(socket: settings.socket, inheriting: inherited)
        if let driver = try host.text("VolumeDriver"), driver != "local", !vm.volumes.isEmpty {
            throw CoveyError(.notFound, "there is no volume driver \(driver)", remedy: "use local")
        }
        try addNetworks()
        try addPorts()
        try addResolver()
        let entrypoint: [String] = try addProcess()
        try addConfinement()
        try save(entrypoint: entrypoint, imageID: id)
    }

    /// What the processes may use.
    static func memoryLimit(in host: Fields) throws -> ByteCount? {
        guard let limit = try host.positive("Memory").map({ ByteCount($0) }) else { return nil }
        guard limit >= .mebibytes(6) else { throw CoveyError(.invalid, "Minimum memory limit allowed is 6MB") }
        return limit
    }

    static func restartPolicy(in host: Fields) throws -> RestartPolicy? {
        let policy = try host.object("RestartPolicy")
        switch try policy.text("Name") {
        case nil: return nil
        case "no": return .never
        case "always", "unless-stopped": return .always
        case "on-failure": return .onFailure(limit: try policy.positive("MaximumRetryCount").map { Int($0) })
        case let other?:
            throw CoveyError(
                .invalid, "invalid restart policy \(other)", remedy: "use no, always, on-failure or unless-stopped")
        }
    }

    /// Whether a reboot starts it even after a stop, which tells `always` from `unless-stopped`.
    static func restartsAlways(in host: Fields) throws -> Bool {
        try host.object("RestartPolicy").text("Name") == "always"
    }

    private mutating func addNamespace(
        _ namespace: WritableKeyPath<KernelSharing, MachineID?>, _ field: String, own: [String], _ alternative: String
    ) throws {
        guard let mode = try host.text(field), !own.contains(mode) else { return }
        guard mode.halves(":").name == "container", let name = mode.halves(":").value else {
            throw CoveyError.refusing(
                "\(field)=\(mode)",
                "a container does not run in the host's kernel; use container:NAME, or \(alternative)")
        }
        joined.append((namespace, name))
    }

    /// Returns the entrypoint.
    private mutating func addProcess() throws -> [String] {
        let given = try body.members["Entrypoint"].map { _ in try body.texts("Entrypoint") }
        let entrypoint = given == [""] ? [] : given ?? image.entrypoint
        let command = try body.texts("Cmd")
        guard !(entrypoint + command).isEmpty || given != [""] && !image.command.isEmpty else {
            throw CoveyError(.invalid, "no command specified")
        }
        // With a terminal, the image's command counts even if the image has an init.
        let arguments = try CommandOverride(entrypoint: given.map { _ in entrypoint }, arguments: command).resolved(
            in: image, terminal: true)
        vm.program = try Program(
            arguments: arguments, terminal: body.flag("Tty"), standardInput: body.flag("OpenStdin"))
        vm.environment = try body.texts("Env").variables
        for name in try body.texts("Env") where image.environment[name] != nil {
            warnings.append("\(name) keeps the image's value: a variable cannot be unset")
        }
        vm.runtimeOptions.user = try body.text("User")
        vm.runtimeOptions.groups = try host.texts("GroupAdd")
        vm.runtimeOptions.workingDirectory = try body.text("WorkingDir")
        vm.runtimeOptions.noInit = host.members["Init"] == .bool(false)
        vm.runtimeOptions.sysctls = try host.pairs("Sysctls").unlessEmpty
        vm.runtimeOptions.ulimits = try host.objects("Ulimits").map {
            try ResourceLimit(name: $0.text("Name") ?? "", soft: $0.number("Soft") ?? 0, hard: $0.number("Hard") ?? 0)
        }
        return entrypoint
    }

    private mutating func addResources(memory: ByteCount) throws {
        vm.memory = try Self.memoryLimit(in: host)?.withGuestKernel ?? memory
        var millis = try host.positive("NanoCpus").map { $0 / 1_000_000 }
        if let quota = try host.number("CpuQuota"), quota > 0 {
            millis = try min(quota, 1 << 40) * 1000 / (host.positive("CpuPeriod") ?? 100_000)
        }
        if let limit = millis.map(CPULimit.init(millis:)) {
            (vm.cpus, vm.cpuLimit) = (limit.cpus, limit.isWhole ? nil : limit)
        }
        for (key, value) in try host.pairs("StorageOpt") {
            guard key == "size", let size = ByteCount(value) else {
                throw CoveyError.refusing("StorageOpt \(key)=\(value)", "set only a size, such as size=20G")
            }
            vm.disk = size
        }
    }

    private mutating func addLifecycle() throws {
        vm.restart = try Self.restartPolicy(in: host)
        if try Self.restartsAlways(in: host) { vm.labels[VirtualMachine.restartsAlwaysLabel] = "" }
        vm.removeWhenStopped = try host.flag("AutoRemove")
        vm.runtimeOptions.stopSignal = try body.text("StopSignal")
        vm.stopTimeout = try body.number("StopTimeout").map(Duration.init(stopSeconds:))
    }

    private mutating func addHealthCheck() throws {
        let check = try body.object("Healthcheck")
        func time(_ key: String) throws -> Int64? { try check.positive(key).map { max(100, $0 / 1_000_000) } }
        let test = try check.texts("Test")
        var probe = image.healthCheck ?? Probe(.exec([]), period: .seconds(30), timeout: .seconds(30))
        switch test.first {
        case "NONE":
            vm.imageHealth = .removal
            return
        case "CMD": probe.action = .exec(Array(test.dropFirst()))
        case "CMD-SHELL": probe.action = .exec(["/bin/sh", "-c"] + test.dropFirst())
        case nil: if image.healthCheck == nil { return }
        case _: throw CoveyError(.invalid, "a health check's test must start with CMD, CMD-SHELL or NONE")
        }
        probe.periodMilliseconds = try time("Interval") ?? probe.periodMilliseconds
        probe.timeoutMilliseconds = try time("Timeout") ?? probe.timeoutMilliseconds
        // Docker's first check comes after one interval, and Covey's at once.
        probe.startPeriodMilliseconds = try max(
            time("StartPeriod") ?? probe.startPeriodMilliseconds, probe.periodMilliseconds)
        probe.failures = try check.positive("Retries").map { Int($0) } ?? probe.failures
        vm.health = HealthCheck(probe)
    }

    /// See ``Container/annotation``.
    private mutating func save(entrypoint: [String], imageID: String) throws {
        let inSpec = ["Cmd", "Entrypoint", "HostConfig", "NetworkingConfig"]
        var config = image.oci.members.merging(body.given) { $1 }.filter { !inSpec.contains($0.key) }
        config["StopTimeout"] = body.members["StopTimeout"]
        let names = try body.texts("Env").map { $0.halves("=").name }
        let merged = JSONValue.object(config).with([
            "Env": names + image.environment.filter { !names.contains($0.key) }.map { "\($0)=\($1)" }.sorted(),
            // Compose marks the images that it builds, and would take every container of one for its own.
            "Labels": image.labels?.filter { !$0.key.hasPrefix("com.docker.compose.") },
            "ExposedPorts": try exposedPorts().unlessEmpty.map(JSONValue.set),
        ])
        let saved = JSONValue.fields([
            "Config": merged, "HostConfig": host.given, "Image": imageID, "EntrypointLength": entrypoint.count,
            "AddsKernelMemory": true, "BoundVolumes": boundVolumes.unlessEmpty,
            "AddsHostname": addsHostname ? true : nil, "EndpointOptions": endpointOptions.unlessEmpty,
        ])
        vm.annotations = [Container.annotation: try saved.encoded()]
        if vm.removeWhenStopped, try !body.flag("AttachStdout") {
            vm.annotations?[MachineSpec.detachedAnnotation] = "true"
        }
    }
}

extension Duration {
    /// A negative timeout is Docker's for none, and becomes the longest that Covey has.
    init(stopSeconds seconds: Int64) { self = .seconds((0...3600).contains(seconds) ? seconds : 3600) }
}
