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
        imageValues = Self.values(of: image.status.configuration.healthCheck.map { HealthCheck($0) })
        imageValues[StackMerge.Mark.imageSource] = imageSource.map { StackValue.text($0) }
        imageValues["kernel"] = image.spec.kernel.map { .text($0) }
        imageValues["disk"] = image.status.size.map { .text(max($0, .defaultRootDisk).description) }
    }

    /// What exists, as a stack would declare it.
    ///
    /// - Parameter entrypoint: That of its image, which `args` follows.
    package init(_ machine: VirtualMachine, entrypoint: [String] = []) {
        let spec = machine.spec
        var fields: [String: StackValue] = [:]
        for field in MachineField.all { fields[field.key.name] = field.read(machine) }
        if case .list(let words)? = fields["args"] {
            fields["args"] = words.starts(with: entrypoint) ? .list(Array(words.dropFirst(entrypoint.count))) : nil
        }
        self.init(.machines, machine.metadata, fields)
        unsaid = Self.unsaid(spec)
        portsByAge = spec.declaredPorts + spec.clusterPorts
        let status = machine.status
        if spec.wanted == .running, status.phase == .failed, status.startedAt == nil { startError = status.lastError }
        show(spec.backups)
        run = Run(of: machine)
        pendingKeys = machine.awaitingRestart.map { $0 == "environment" ? "env" : String($0.prefix { $0 != "." }) }
    }

    /// The health keys of a check, or of none.
    static func values(of check: HealthCheck?) -> [String: StackValue] {
        let probe = check?.probe ?? HealthCheck.probe(.tcp(port: 1))
        func time(_ milliseconds: Int64) -> StackValue { .text(Duration.milliseconds(milliseconds).text) }
        return [
            "health": .text(check?.probe.action.description ?? "none"), "healthPeriod": time(probe.periodMilliseconds),
            "healthTimeout": time(probe.timeoutMilliseconds), "healthStartPeriod": time(probe.startPeriodMilliseconds),
            "healthFailures": .number(Int64(probe.failures)), "healthSuccesses": .number(Int64(probe.successes)),
            "healthAction": .text((check?.action ?? .tell).rawValue),
        ]
    }

    /// The same for a service.
    package init(_ service: ReplicatedService, entrypoint: [String] = []) {
        self.init(service.template, entrypoint: entrypoint)
        kind = .services
        run = .down
        fields["replicas"] = .number(Int64(service.spec.replicas))
        fields["minReady"] = .text(service.spec.minReady.text)
        fields["progressDeadline"] = .text(service.spec.progressDeadline.text)
        fields["drainTimeout"] = .text(service.spec.drainTimeout.text)
        neededVolumes = service.neededVolumes
        show(service.spec.backups)
    }

    /// The schedule of a whole stack, as its file would declare it.
    package init(_ summary: StackSummary) {
        self.init(.stack, summary.name, stack: summary.name)
        show(summary.backups)
    }

    private mutating func show(_ schedule: BackupSchedule?) {
        guard let schedule else { return }
        let scope: BackupScope = schedule.scope
        fields["backupEvery"] = .text(schedule.every.text)
        fields["backupKeep"] = .number(Int64(schedule.keep))
        fields["backupStore"] = .text(schedule.store)
        if let count = schedule.keepDaily { fields["backupKeepDaily"] = .number(Int64(count)) }
        if let count = schedule.keepWeekly { fields["backupKeepWeekly"] = .number(Int64(count)) }
        if !scope.include.isEmpty { fields["backupInclude"] = .list(scope.include.sorted()) }
        if !scope.exclude.isEmpty { fields["backupExclude"] = .list(scope.exclude.sorted()) }
        backupNeedsNames = scope.needsNames
        guard let drill = schedule.drill else { return }
        fields["backupVerifyEvery"] = .text(drill.every.text)
        guard let check = drill.check else { return }
        fields["backupVerifyCommand"] = .list(check.command)
        if !check.member.isEmpty { fields["backupVerifyIn"] = .text(check.member) }
    }

    private static func unsaid(_ spec: MachineSpec) -> [String] {
        var program = spec.program
        program?.arguments = []
        let facts: [(String, Bool)] = [
            ("files", !spec.files.isEmpty), ("time to live", spec.expiresAt != nil), ("--rm", spec.removeWhenStopped),
            (
                "command's user, directory, environment or terminal",
                program.map { $0 != Program(arguments: []) } ?? false
            ),
            ("readiness probe timing", spec.readyProbe.map { $0 != Probe($0.action) } ?? false),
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

extension StackResource.Run {
    fileprivate init(of machine: VirtualMachine) {
        let status = machine.status
        if machine.isDormant {
            self = .asleep
        } else if status.phase.holdsNothing, !status.isKept {
            self = status.runGeneration == 0 && machine.spec.wanted == .stopped ? .unstarted : .down
        } else if status.phase.holdsNothing {
            self = .held("it is suspended, and would lose its memory")
        } else if status.phase == .paused {
            self = .held("it is paused")
        } else if status.phase == .unknown {
            self = .held("its node does not report its state")
        } else if machine.spec.removeWhenStopped {
            self = .held("it is deleted when it stops")
        } else {
            self = machine.spec.wanted == .running ? .running : .down
        }
    }
}
