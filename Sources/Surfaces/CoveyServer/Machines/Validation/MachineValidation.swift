package import CoveyModel

/// Validates VM options. Create, update and snapshot import all use the same check of a spec.
package struct MachineValidation: Sendable {
    private static let leastMemory = ByteCount.mebibytes(64)
    private static let mostMemory = ByteCount.gibibytes(1024)
    private static let leastDisk = ByteCount.mebibytes(16)
    private static let mostDisk = ByteCount.gibibytes(64 * 1024)
    private static let longestStop: Int64 = 3_600_000
    private static let longestDescription = 1024

    private let defaults: MachineDefaults
    private let limits: MachineLimits

    /// Validation for a host.
    package init(defaults: MachineDefaults, limits: MachineLimits) {
        self.defaults = defaults
        self.limits = limits
    }

    /// The spec that a request means, without image and kernel resolved.
    ///
    /// Errors: ``ErrorCode/invalid`` naming the field; ``ErrorCode/exhausted`` for more memory than the host has.
    package func spec(_ request: MachineRequest) throws(CoveyError) -> MachineSpec {
        if let name = request.name { try Names.check(name, kind: "vm") }
        try Names.checkImage(request.image)
        if let kernel = request.kernel { try Names.checkKernel(kernel) }
        try check(labels: request.labels)
        var spec = MachineSpec(request, cpus: defaults.cpus, memory: defaults.memory, accel: defaults.accel)
        if request.driver == nil, defaults.driver != .qemu { spec.setDriver(defaults.driver, fromSetting: true) }
        try check(spec)
        if let ttl = request.ttl { try MachineLife.check(ttl, "--ttl") }
        if request.networks == [], !spec.hostPorts.isEmpty {
            throw CoveyError(
                .invalid, "a VM without a network cannot publish ports", remedy: "omit --network none or --publish")
        }
        if request.networks == [], spec.runtime?.extraHosts.isEmpty == false {
            throw CoveyError(
                .invalid, "a VM without a network cannot have extra hosts", remedy: "omit --network none or --add-host")
        }
        spec.volumes = spec.volumes.map { given in
            var mount = VolumeMount(volume: given.volume, path: Self.plain(given.path), readOnly: given.readOnly)
            mount.anonymous = given.anonymous
            return mount
        }
        spec.scratch = spec.scratch.map { ScratchDisk(size: $0.size, path: Self.plain($0.path)) }
        return spec
    }

    /// Validates the values that an update sets, by putting them into a minimal spec.
    ///
    /// The VM's other values are not checked again: they may exceed the limits of the host that handles the call.
    func check(_ change: MachineChange) throws(CoveyError) {
        var spec = MachineSpec(image: "", memory: Self.leastMemory, disk: change.disk)
        spec.volumes = change.attach
        spec.clusterPorts = change.clusterPorts
        spec.networks = change.networks ?? []
        change.assignValues(to: &spec)
        try check(spec)
        try check(labels: change.labels)
    }

    /// Validates the sizes that count towards a quota, whatever the hosts have.
    func check(sizeOf spec: MachineSpec) throws(CoveyError) {
        let disks = [spec.disk, spec.scratch?.size].compactMap(\.self)
        guard (1...1024).contains(spec.cpus), (Self.leastMemory...Self.mostMemory).contains(spec.memory),
            disks.allSatisfy({ (ByteCount(0)...Self.mostDisk).contains($0) })
        else { throw CoveyError(.invalid, "the size of a VM is out of range", remedy: "send the result of a dry run") }
    }

    /// Validates the options of a claim from a pool.
    func check(_ claim: PoolClaim) throws(CoveyError) {
        try check(labels: claim.labels)
        try check(environment: claim.environment)
        try check(size: claim.annotations, of: "annotations")
        try claim.egress?.check()
        if let exec = claim.commandExec, !(1...64).contains(exec.utf8.count) {
            throw CoveyError(.invalid, "command_exec must have 1 to 64 bytes", remedy: "use the exec's request id")
        }
        if let ttl = claim.ttl { try MachineLife.check(ttl, "--ttl") }
        if let ttl = claim.autoResume { try MachineLife.check(ttl, "auto_resume") }
    }

    /// Validates every option of a spec.
    ///
    /// Errors: ``ErrorCode/invalid`` naming the field; ``ErrorCode/exhausted`` for more memory than the host has.
    func check(_ spec: MachineSpec) throws(CoveyError) {
        try check(cpus: spec.cpus)
        try check(memory: spec.memory)
        if let disk = spec.disk { try check(disk: disk) }
        try check(volumes: spec.volumes, scratch: spec.scratch)
        try check(shares: spec)
        try check(environment: spec.environment)
        try MachineFile.check(spec.files)
        try spec.checkSecrets()
        try ShellAccess.check(machineKeys: spec.sshKeys)
        if let program = spec.program { try check(program) }
        try check(ready: spec.readyProbe, in: spec)
        try check(networks: spec.networks)
        try PublishedPort.check(spec.hostPorts)
        if let port = spec.clusterPorts.first(where: { $0.hostPort == 0 }) {
            throw CoveyError(
                .invalid, "a cluster port needs its host port", remedy: "write --cluster-port HOST:\(port.guestPort)")
        }
        // Only a snapshot file could have any, and their ids would not be checked.
        guard !spec.hasUnclaimed else { throw CoveyError(.invalid, "the VM has unclaimed ports or volumes") }
        try spec.cpuLimit?.check()
        try check(size: spec.annotations ?? [:], of: "annotations")
        try spec.egress?.check()
        try spec.networkLimit?.check("--network-limit")
        try spec.diskLimit?.check("--disk-limit")
        try check(description: spec.description)
        try check(stopTimeout: spec.stopTimeoutMilliseconds)
        var mountPoints = spec.volumes.map(\.path) + spec.shares.map(\.path)
        if let scratch = spec.scratch { mountPoints.append(scratch.path) }
        try check(runtime: spec.runtime, taken: mountPoints)
        try spec.placement?.check()
        try spec.checkAvailability()
        try check(labels: spec.placement?.nodeLabels ?? [:])
        try spec.health?.probe.check()
        if let idle = spec.idleStop { try MachineLife.check(idle, "--idle-stop") }
        try spec.checkIdle()
        if spec.removeWhenStopped, spec.protected {
            throw CoveyError(
                .invalid, "a VM cannot be both protected and removed when it stops", remedy: "omit --protect or --rm")
        }
        if spec.removeWhenStopped, spec.startAtBoot {
            throw CoveyError(
                .invalid, "a VM that is removed when it stops cannot start at boot",
                remedy: "omit --rm or --start-at-boot")
        }
    }

    private func check(description: String?) throws(CoveyError) {
        guard let description else { return }
        let isPlain = description.unicodeScalars.allSatisfy { $0.value >= 32 && $0.value != 127 || $0 == "\n" }
        guard description.utf8.count <= MachineValidation.longestDescription, isPlain else {
            throw CoveyError(
                .invalid,
                "the description is longer than \(MachineValidation.longestDescription) bytes or contains "
                    + "control characters", remedy: "use a short plain text")
        }
    }

    private func check(ready probe: Probe?, in spec: MachineSpec) throws(CoveyError) {
        guard (spec.ready == .probe) == (probe != nil) else {
            throw CoveyError(
                .invalid, probe == nil ? "ready: probe requires ready_probe" : "ready_probe requires ready: probe")
        }
        try probe?.check()
    }

    /// Whether the image fits on the disk that was asked for.
    package func check(disk: ByteCount?, image: Image) throws(CoveyError) {
        guard let disk, let size = image.status.size, disk < size else { return }
        throw CoveyError(
            .invalid, "a disk of \(disk) is smaller than the image \(image.metadata.name) (\(size.rounded))",
            remedy: "use --disk \(size) or more, or omit it")
    }

    /// Whether the setting `machine.driver` could have given a VM this driver.
    func offers(_ driver: DriverName?) -> Bool {
        defaults.driver.name == driver || defaults.driver == .auto && driver != .cloudHypervisor
    }

    /// Errors: ``ErrorCode/unsupported`` if a VM cannot run on the driver that it is changed to.
    func check(newDriverOf spec: MachineSpec, facts: [DriverFacts]) throws(CoveyError) {
        if spec.driver == .firecracker, let obstacle = spec.obstacleToFirecracker {
            throw CoveyError(.unsupported, obstacle, remedy: "use --driver qemu or auto")
        }
        try check(driver: spec.requiredDriver(among: facts), accel: spec.accel, facts: facts)
    }

    /// Whether the host's drivers can do what is asked. `facts` is empty where nothing is known of them.
    package func check(driver: DriverName?, accel: Accelerator, facts: [DriverFacts]) throws(CoveyError) {
        // A machine that names none gets the first.
        let wanted = driver.map { name in facts.filter { $0.driver == name } } ?? Array(facts.prefix(1))
        guard !facts.isEmpty else { return }
        guard let usable = wanted.first(where: \.available) else {
            let name = driver?.rawValue ?? "the default driver"
            let able = facts.filter(\.available).map { "--driver \($0.driver.rawValue)" }.joined(separator: ", ")
            let reason = wanted.compactMap(\.reason).first ?? "this daemon does not include it"
            throw CoveyError(
                .unsupported, "\(name) cannot run VMs on this host: \(reason)",
                remedy: driver == nil || driver == .qemu
                    ? "install it: apt-get install qemu-system-x86"
                    : "omit --driver, or use an available one: \(able.isEmpty ? "none" : able)")
        }
        guard accel != .auto, !usable.accelerators.isEmpty, !usable.accelerators.contains(accel) else { return }
        throw CoveyError(
            .unsupported, "accelerator \(accel.rawValue) cannot be used here: \(usable.reason ?? "it does not work")",
            remedy: "use --accel auto")
    }

    /// Whether a program can be run at all.
    ///
    /// - Parameter longest: The most bytes of arguments. The default is for a program that is stored.
    package func check(_ program: Program, longest: Int = 128 << 10) throws(CoveyError) {
        guard let first = program.arguments.first, !first.isEmpty else {
            throw CoveyError(.invalid, "no command to run", remedy: "specify it after --")
        }
        let size = program.arguments.reduce(0) { $0 + $1.utf8.count + 1 }
        guard size <= longest, !program.arguments.contains(where: { $0.utf8.contains(0) }) else {
            throw CoveyError(
                .invalid, "the command's arguments are longer than \(longest >> 10) KiB or contain a NUL byte",
                remedy: "pass the data in a file, or through standard input")
        }
        try check(environment: program.environment)
        try check(user: program.user, workingDirectory: program.workingDirectory)
    }

    /// Whether a stop may take so long.
    package func check(stopTimeout milliseconds: Int64) throws(CoveyError) {
        guard (0...MachineValidation.longestStop).contains(milliseconds) else {
            throw CoveyError(.invalid, "a stop timeout of \(milliseconds) ms is out of range", remedy: "use 0s to 1h")
        }
    }

    /// Whether labels can be stored and selected by.
    package func check(labels: [String: String]) throws(CoveyError) {
        try check(size: labels, of: "labels")
        guard labels.count <= 64 else {
            throw CoveyError(.invalid, "too many labels (\(labels.count))", remedy: "use at most 64")
        }
        for (key, value) in labels.sorted(by: { $0.key < $1.key }) {
            let valid =
                (1...128).contains(key.utf8.count) && value.utf8.count <= 4096
                && key.utf8.allSatisfy { (33...126).contains($0) && $0 != 61 && $0 != 44 }
            guard valid else {
                throw CoveyError(
                    .invalid, "label \"\(key)\" is not valid",
                    remedy: "use 1 to 128 printable characters without = and , and a value of at most 4096 bytes")
            }
        }
    }

    private func check(size pairs: [String: String], of what: String) throws(CoveyError) {
        guard pairs.reduce(0, { $0 + $1.key.utf8.count + $1.value.utf8.count }) > 64 << 10 else { return }
        throw CoveyError(.invalid, "the \(what) are larger than 64 KiB", remedy: "use fewer or shorter ones")
    }

    private func check(cpus: Int) throws(CoveyError) {
        guard (1...max(limits.cpus, 1)).contains(cpus) else {
            throw CoveyError(
                .invalid, "\(cpus) CPUs are out of range: the host has \(limits.cpus)",
                remedy: "use --cpus 1 to \(limits.cpus)")
        }
    }

    private func check(memory: ByteCount) throws(CoveyError) {
        guard memory >= MachineValidation.leastMemory, memory <= MachineValidation.mostMemory else {
            throw CoveyError(
                .invalid, "memory of \(memory) is out of range",
                remedy: memory.missingUnitHint ?? "use --memory 64M to 1T")
        }
        guard memory <= limits.memory else {
            throw CoveyError(
                .exhausted, "memory of \(memory) is more than the host's \(limits.memory.rounded)",
                remedy: "use less --memory")
        }
    }

    private func check(disk: ByteCount) throws(CoveyError) {
        guard disk >= MachineValidation.leastDisk, disk <= MachineValidation.mostDisk else {
            throw CoveyError(
                .invalid, "a disk of \(disk) is out of range", remedy: disk.missingUnitHint ?? "use --disk 16M to 64T")
        }
    }

    func check(environment: [String: String]) throws(CoveyError) {
        let size = environment.reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count + 2 }
        guard size <= 128 << 10 else { throw CoveyError(.invalid, "the environment is longer than 128 KiB") }
        try HiddenValue.refuse(among: environment)
        for (key, value) in environment.sorted(by: { $0.key < $1.key }) {
            guard !key.isEmpty, !key.contains("="), !key.utf8.contains(0), !value.utf8.contains(0) else {
                throw CoveyError(
                    .invalid, "environment variable \"\(key)\" is not valid", remedy: "write it as NAME=VALUE")
            }
        }
    }
}
