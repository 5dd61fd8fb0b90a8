package import CoveyModel
internal import FoundationEssentials
internal import SwiftProtobuf

extension Covey_V1_RestartPolicy {
    /// The message of a policy.
    package init(_ model: RestartPolicy) {
        self.init()
        switch model {
        case .never: mode = .never
        case .onFailure(let limit):
            mode = .onFailure
            if let limit { self.limit = Int64(limit) }
        case .always: mode = .always
        }
    }
}

extension RestartPolicy {
    /// The value of a message.
    package init(_ message: Covey_V1_RestartPolicy) throws(CoveyError) {
        switch message.mode {
        case .never: self = .never
        case .always: self = .always
        case .onFailure:
            guard !message.hasLimit || message.limit >= 0 else {
                throw CoveyError(.invalid, "restart.limit is negative")
            }
            self = .onFailure(limit: message.hasLimit ? try Int(wire: message.limit, "restart.limit") : nil)
        case .unspecified: throw CoveyError(.invalid, "restart.mode is required")
        case .UNRECOGNIZED(let value):
            throw CoveyError(
                .invalid, "restart.mode has the unknown value \(value)",
                remedy: "use a client and a daemon of the same version")
        }
    }
}

extension Covey_V1_Program {
    /// The message of a program.
    package init(_ model: Program) {
        self.init()
        arguments = model.arguments
        environment = model.environment
        if let folder = model.workingDirectory { workingDirectory = folder }
        if let user = model.user { self.user = user }
        terminal = model.terminal
        standardInput = model.standardInput
        privileged = model.privileged
    }
}

extension Program {
    /// The value of a message.
    package init(_ message: Covey_V1_Program) {
        self.init(
            arguments: message.arguments, environment: message.environment,
            workingDirectory: message.hasWorkingDirectory ? message.workingDirectory : nil,
            user: message.hasUser ? message.user : nil, terminal: message.terminal,
            standardInput: message.standardInput)
        privileged = message.privileged
    }
}

extension Covey_V1_MachineFile {
    /// The message of a file.
    package init(_ model: MachineFile) {
        self.init()
        path = model.path
        mode = model.mode
        size = Int64(model.size)
        if let content = model.content { self.content = Data(content) }
    }
}

extension MachineFile {
    /// The value of a message.
    package init(_ message: Covey_V1_MachineFile) throws(CoveyError) {
        if message.hasContent {
            self.init(path: message.path, mode: message.mode, content: [UInt8](message.content))
        } else {
            self.init(path: message.path, mode: message.mode, size: try Int(wire: message.size, "files.size"))
        }
    }
}

extension Covey_V1_MachineStatus {
    /// The message of a status.
    package init(_ model: MachineStatus) {
        self.init()
        phase = model.phase.wire
        if let node = model.node { self.node = node.description }
        driver = model.driver.wire
        accel = model.accel.wire
        if let pid = model.pid { self.pid = pid }
        runGeneration = model.runGeneration
        observedGeneration = model.observedGeneration
        observedRestart = model.observedRestart
        observedStart = model.observedStart
        volumes = model.volumes.map(\.description)
        addresses = model.addresses
        ports = model.ports
        conditions = model.conditions.map { Covey_V1_Condition($0) }
        timeline = model.timeline.map { stage in
            .with {
                $0.stage = stage.stage
                $0.milliseconds = stage.milliseconds
            }
        }
        restarts = Int64(model.restarts)
        if let exitCode = model.exitCode { self.exitCode = exitCode }
        lastEnd = model.lastEnd.wire
        if let error = model.lastError { lastError = Covey_V1_Error(error) }
        if let instant = model.startedAt { startedAt = Google_Protobuf_Timestamp(instant) }
        if let instant = model.endedAt { endedAt = Google_Protobuf_Timestamp(instant) }
        if let key = model.sshHostKey { sshHostKey = key }
        if let shape = model.shape { self.shape = Covey_V1_MachineShape(shape) }
        if let source = model.copiedFrom { copiedFrom = source.description }
        needsIdentity = model.needsIdentity
        if let version = model.agentVersion { agentVersion = version }
        if let has = model.hasFiles { hasFiles_p = has }
        if let instant = model.lastActivity { lastActivity = Google_Protobuf_Timestamp(instant) }
        if let boot = model.bootID { bootID = boot }
        if let run = model.suspended { suspended = Covey_V1_SuspendedRun(run) }
        if let outcome = model.forked { forked = Covey_V1_ForkOutcome(outcome) }
        if let template = model.beganWith { beganWith = template.description }
        if let status = model.backup { backup = Covey_V1_BackupStatus(status) }
        if let snapshot = model.lastSnapshot { lastSnapshot = snapshot.description }
        if let layers = model.diskLayers { diskLayers = Int64(layers) }
        if let copy = model.replica { replica = Covey_V1_ReplicaStatus(copy) }
        if let template = model.forking { forking = template.description }
    }
}

extension MachineStatus {
    /// The value of a message.
    package init(_ message: Covey_V1_MachineStatus) throws(CoveyError) {
        self.init(phase: try MachinePhase(wire: message.phase, "status.phase"))
        if message.hasNode { node = try NodeID(wire: message.node, "status.node") }
        driver = try DriverName.optional(message.driver, "status.driver")
        accel = try Accelerator.optional(message.accel, "status.accel")
        if message.hasPid { pid = message.pid }
        runGeneration = message.runGeneration
        observedGeneration = message.observedGeneration
        observedRestart = message.observedRestart
        observedStart = message.observedStart
        volumes = try message.volumes.converted { id throws(CoveyError) in try VolumeID(wire: id, "status.volumes") }
        addresses = message.addresses
        ports = message.ports
        conditions = try message.conditions.converted { condition throws(CoveyError) in try Condition(condition) }
        timeline = message.timeline.map { TimelineStage(stage: $0.stage, milliseconds: $0.milliseconds) }
        restarts = try Int(wire: message.restarts, "status.restarts")
        if message.hasExitCode { exitCode = message.exitCode }
        lastEnd = try RunEnd.optional(message.lastEnd, "status.last_end")
        if message.hasLastError { lastError = try CoveyError(message.lastError) }
        if message.hasStartedAt { startedAt = try Timestamp(message.startedAt) }
        if message.hasEndedAt { endedAt = try Timestamp(message.endedAt) }
        if message.hasSshHostKey { sshHostKey = message.sshHostKey }
        if message.hasShape { shape = try MachineShape(message.shape) }
        if message.hasCopiedFrom { copiedFrom = try MachineID(wire: message.copiedFrom, "status.copied_from") }
        needsIdentity = message.needsIdentity
        if message.hasAgentVersion { agentVersion = message.agentVersion }
        if message.hasHasFiles_p { hasFiles = message.hasFiles_p }
        if message.hasLastActivity { lastActivity = try Timestamp(message.lastActivity) }
        if message.hasBootID { bootID = message.bootID }
        if message.hasSuspended { suspended = try SuspendedRun(message.suspended) }
        if message.hasForked { forked = try ForkOutcome(message.forked) }
        if message.hasBeganWith { beganWith = try TemplateID(wire: message.beganWith, "status.began_with") }
        if message.hasBackup { backup = try BackupStatus(message.backup) }
        if message.hasLastSnapshot {
            lastSnapshot = try SnapshotID(wire: message.lastSnapshot, "status.last_snapshot")
        }
        if message.hasDiskLayers { diskLayers = try Int(wire: message.diskLayers, "status.disk_layers") }
        if message.hasReplica { replica = try ReplicaStatus(message.replica) }
        if message.hasForking { forking = try TemplateID(wire: message.forking, "status.forking") }
    }
}

extension Covey_V1_VirtualMachine {
    /// The message of a machine.
    package init(_ model: VirtualMachine) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        spec = Covey_V1_MachineSpec(model.spec)
        status = Covey_V1_MachineStatus(model.status)
    }
}

extension VirtualMachine {
    /// The value of a message.
    package init(_ message: Covey_V1_VirtualMachine) throws(CoveyError) {
        self.init(
            metadata: try Metadata(message.metadata), spec: try MachineSpec(message.spec),
            status: try MachineStatus(message.status))
    }
}

extension Array {
    /// Each element converted, with the closure's own error type.
    package func converted<Result>(
        _ body: (Element) throws(CoveyError) -> Result
    ) throws(CoveyError) -> [Result] {
        var results: [Result] = []
        results.reserveCapacity(count)
        for element in self { results.append(try body(element)) }
        return results
    }
}

extension [Covey_V1_MachineFile] {
    /// The files of a request. Errors: ``ErrorCode/invalid`` for one without content.
    func withContents() throws(CoveyError) -> [MachineFile] {
        try converted { message throws(CoveyError) in
            guard message.hasContent else { throw CoveyError(.invalid, "files: \(message.path) has no content") }
            return try MachineFile(message)
        }
    }
}
