package import CoveyModel

extension StackResource {
    /// What exists, as a stack would declare it.
    package init(_ network: Network) {
        let spec = network.spec
        var fields: [String: StackValue] = [
            "block": .text(spec.block.description), "mtu": .number(Int64(spec.mtu)), "shared": .flag(!spec.isolated),
            "hostAccess": .flag(spec.reachesHost), "egress": .text(spec.egress.description),
        ]
        fields["block6"] = .text(spec.block6?.description ?? "none")
        self.init(.networks, network.metadata, fields)
    }

    /// What exists, as a stack would declare it.
    package init(_ volume: Volume) {
        self.init(
            .volumes, volume.metadata,
            ["size": .text(volume.spec.size.description), "raw": .flag(volume.spec.format == .raw)])
    }

    /// What exists, as a stack would declare it; without an origin where no stack can say where it came from.
    package init(_ image: Image) {
        var fields: [String: StackValue] = [:]
        switch image.spec.source {
        case .registry(let pull): fields["pull"] = .text(pull.reference)
        case .debian(let suite, nil): fields["build"] = .text("debian:\(suite)")
        case .builtIn, .debian, .upload, .machine, .catalog: break
        }
        self.init(.images, image.metadata, fields)
        self.fields["labels"] = nil
    }

    /// What exists, as a stack would declare it.
    ///
    /// - Parameter entrypoint: That of its image, which `args` follows.
    package init(_ machine: VirtualMachine, entrypoint: [String] = []) {
        let spec = machine.spec
        var fields: [String: StackValue] = [
            "image": .text(spec.image), "cpus": .number(Int64(spec.cpus)), "memory": .text(spec.memory.description),
            "restart": .text(spec.restart.description), "accel": .text(spec.accel.rawValue),
            "egress": .text((spec.egress.map { EgressChoice.policy($0) } ?? .inherited).description),
        ]
        if let health = spec.health {
            fields["health"] = .text(health.probe.action.description)
            fields["healthAction"] = .text(health.action.rawValue)
        }
        if let time = spec.idleStop { fields["idleStop"] = .text(time.text) }
        fields["startAtBoot"] = .flag(spec.startAtBoot)
        if let action = spec.onHostShutdown { fields["onHostShutdown"] = .text(action.rawValue) }
        fields["protected"] = .flag(spec.protected)
        if let description = spec.description { fields["description"] = .text(description) }
        if let kernel = spec.kernel { fields["kernel"] = .text(kernel) }
        if let disk = spec.disk { fields["disk"] = .text(disk.description) }
        if let scratch = spec.scratch { fields["scratch"] = .text("\(scratch.size):\(scratch.path)") }
        if let driver = spec.driver { fields["driver"] = .text(driver.rawValue) }
        switch spec.ready {
        case .image, .agent, .booted: fields["ready"] = .text(spec.ready.rawValue)
        case .probe: fields["ready"] = spec.readyProbe.map { .text($0.action.description) }
        }
        fields["volumes"] = .list(
            spec.volumes.filter { !$0.leaving }.map { "\($0.volume):\($0.path)\($0.readOnly ? ":ro" : "")" })
        fields["networks"] = .list(spec.networks.map(\.text))
        fields["ports"] = .list(spec.ports.map(\.description).sorted())
        fields["env"] = .map(spec.environment)
        fields["command"] = .list(spec.program?.arguments ?? [])
        if let words = spec.program?.arguments, words.starts(with: entrypoint) {
            fields["args"] = .list(Array(words.dropFirst(entrypoint.count)))
        }
        if let runtime = spec.runtime {
            fields["user"] = runtime.user.map { .text($0) }
            fields["workdir"] = runtime.workingDirectory.map { .text($0) }
            fields["hostname"] = runtime.hostname.map { .text($0) }
            fields["tmpfs"] = .list(runtime.tmpfs.map(\.description).sorted())
            fields["ulimits"] = .list(runtime.ulimits.map(\.description).sorted())
            fields["sysctls"] = runtime.sysctls.map { .map($0) }
            fields["stopSignal"] = runtime.stopSignal.map { .text($0) }
            fields["noInit"] = .flag(runtime.noInit)
        }
        fields["shares"] = .list(spec.shares.map(\.text))
        self.init(.machines, machine.metadata, fields)
        unsaid = Self.unsaid(spec)
    }

    private static func unsaid(_ spec: MachineSpec) -> [String] {
        var program = spec.program
        program?.arguments = []
        let usual = MachineSpec(image: spec.image)
        let facts: [(String, Bool)] = [
            ("files", !spec.files.isEmpty), ("ssh keys", !spec.sshKeys.isEmpty),
            ("limits", spec.networkLimit != nil || spec.diskLimit != nil), ("time to live", spec.expiresAt != nil),
            ("deletion when it stops", spec.removeWhenStopped),
            ("stop timeout", spec.stopTimeoutMilliseconds != usual.stopTimeoutMilliseconds),
            (
                "program's user, directory, environment or terminal",
                program.map { $0 != Program(arguments: []) } ?? false
            ),
            ("times of its probes", !spec.hasUsualProbes),
        ]
        return facts.filter { $0.1 }.map { $0.0 }
    }

    private init<Subject>(_ kind: StackKind, _ metadata: Metadata<Subject>, _ fields: [String: StackValue]) {
        var labels = metadata.labels
        let stack = labels.removeValue(forKey: Stack.label)
        var fields = fields
        fields["labels"] = .map(labels)
        self.init(kind, metadata.name, fields, stack: stack, revision: metadata.revision)
    }
}

extension MachineSpec {
    /// Whether its probes are as their texts alone make them.
    fileprivate var hasUsualProbes: Bool {
        (health.map { $0.probe == HealthCheck.probe($0.probe.action) } ?? true)
            && (readyProbe.map { $0 == Probe($0.action) } ?? true)
    }
}
