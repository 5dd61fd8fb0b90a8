/// A machine: what is wanted of it and what was seen.
package struct VirtualMachine: Hashable, Codable, Sendable {
    /// Id, name, tenant, labels.
    package var metadata: Metadata<VirtualMachine>
    /// What is wanted.
    @Boxed package var spec: MachineSpec
    /// What was seen.
    @Boxed package var status: MachineStatus

    /// Puts the parts together.
    package init(metadata: Metadata<VirtualMachine>, spec: MachineSpec, status: MachineStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }
}

/// The state that a user wants a machine in.
package enum WantedState: String, Codable, Sendable, CaseIterable { case running, stopped, paused }

/// Which accelerator a machine uses.
package enum Accelerator: String, Codable, Sendable, CaseIterable {
    /// KVM where it works, else TCG.
    case auto
    /// Hardware virtualisation.
    case kvm
    /// Emulation.
    case tcg
}

/// Which VMM runs a machine.
package enum DriverName: String, Codable, Sendable, CaseIterable {
    case qemu
    case firecracker
    case cloudHypervisor = "cloud-hypervisor"
}

/// What happens when a machine ends without having been asked to.
package enum RestartPolicy: Hashable, Sendable, CustomStringConvertible {
    case never
    /// After a crash, at most so often in a row; nil is without end.
    case onFailure(limit: Int?)
    case always

    /// Reads `never`, `on-failure`, `on-failure:3`, `always`. Nil for anything else.
    package init?(_ text: String) {
        switch text {
        case "never": self = .never
        case "always": self = .always
        case "on-failure": self = .onFailure(limit: nil)
        case _ where text.hasPrefix("on-failure:"):
            guard let limit = Int(text.dropFirst("on-failure:".count)), limit >= 0 else { return nil }
            self = .onFailure(limit: limit)
        case _: return nil
        }
    }

    /// The text that ``init(_:)`` reads.
    package var description: String {
        switch self {
        case .never: "never"
        case .onFailure(nil): "on-failure"
        case .onFailure(let limit?): "on-failure:\(limit)"
        case .always: "always"
        }
    }
}

extension RestartPolicy: TextCoded {}

/// A program to run in a guest.
package struct Program: Hashable, Codable, Sendable {
    /// The program and its arguments; the program is looked up in `PATH` where it has no slash.
    package var arguments: [String]
    /// Additional environment.
    package var environment: [String: String]
    /// The folder it starts in; nil is the image's, else `/`.
    package var workingDirectory: String?
    /// `name`, `uid`, `name:group` or `uid:gid`; nil is the image's, else root.
    package var user: String?
    /// Whether it gets a terminal.
    package var terminal: Bool
    /// Whether its standard input stays open for a client.
    package var standardInput: Bool
    /// Whether it has all capabilities, whatever its VM's ``Confinement`` says.
    @FalseWhenAbsent package var privileged: Bool = false

    /// Makes a program.
    package init(
        arguments: [String], environment: [String: String] = [:], workingDirectory: String? = nil,
        user: String? = nil, terminal: Bool = false, standardInput: Bool = false
    ) {
        self.arguments = arguments
        self.environment = environment
        self.workingDirectory = workingDirectory
        self.user = user
        self.terminal = terminal
        self.standardInput = standardInput
    }
}

/// When a machine counts as ready.
package enum ReadyCheck: String, Codable, Sendable {
    /// The VMM let its CPUs go.
    case booted
    /// The guest agent answered.
    case agent
    /// What the image runs is up: its entrypoint runs, its systemd has started all that it was to start.
    case image
    /// ``MachineSpec/readyProbe`` succeeded.
    case probe
}

/// One stage of a start and how long it took.
package struct TimelineStage: Hashable, Codable, Sendable {
    /// `image`, `disk`, `network` where it has one, `vmm`, `kernel`, `agent`, `init` or `probe` where that says when it
    /// is ready, `ready`.
    package var stage: String
    /// Whole milliseconds.
    package var milliseconds: Int64

    /// Makes a stage.
    package init(stage: String, milliseconds: Int64) {
        self.stage = stage
        self.milliseconds = milliseconds
    }
}

/// How a run ended.
package enum RunEnd: String, Codable, Sendable, CaseIterable {
    /// The machine's program ended.
    case programExited
    /// Somebody asked Covey to stop it.
    case stopped
    /// The guest powered itself off.
    case poweredOff
    /// The guest announced a reboot.
    case rebooted
    /// A reset that nobody announced, or a kernel panic.
    case crashed
    /// The VMM ended or was killed.
    case vmmDied
    /// It never came to run.
    case startFailed
    /// It was not well, and its check of health wants it started anew.
    case unhealthy
    /// Its host went down.
    case hostDown
    /// Somebody asked Covey to suspend it: its memory is kept.
    case suspended
}

/// What was seen of a machine.
package struct MachineStatus: Hashable, Codable, Sendable {
    /// Where it is in its life.
    package var phase: MachinePhase
    /// The node that it is bound to.
    package var node: NodeID?
    /// The VMM that runs it.
    package var driver: DriverName?
    /// The accelerator in use.
    package var accel: Accelerator?
    /// The VMM's pid while it runs.
    package var pid: Int32?
    /// Raised and stored before each start; part of the name of every host object of that run.
    package var runGeneration: Int64
    /// The spec's generation that was acted on.
    package var observedGeneration: Int64
    /// The ``MachineSpec/startRequest`` that was acted on.
    package var observedStart: Int64
    /// The ``MachineSpec/restartRequest`` that was acted on.
    package var observedRestart: Int64
    /// The volumes that the current or last run has.
    @EmptyWhenAbsent package var volumes: [VolumeID]
    /// Addresses, once it has networks.
    package var addresses: [String]
    /// Published ports, once it has networks.
    package var ports: [String]
    /// What is to be said of it.
    package var conditions: [Condition]
    /// How long the stages of the last start took.
    package var timeline: [TimelineStage]
    /// Restarts by policy since the user's last start.
    package var restarts: Int
    /// The exit code of the machine's program.
    package var exitCode: Int32?
    /// How the last run ended.
    package var lastEnd: RunEnd?
    /// What went wrong last.
    package var lastError: CoveyError?
    /// When the current run was started.
    package var startedAt: Timestamp?
    /// When the last run ended.
    package var endedAt: Timestamp?
    /// The public half of the machine's host key, as `known_hosts` holds it; nil before its first start.
    package var sshHostKey: String?
    /// What the current or last run has of what its VMM was started with; nil before the first start, and where an older
    /// program started it.
    package var shape: MachineShape?
    /// The machine whose disk was copied for this one; nil while ``MachineSpec/source`` is still to be copied.
    package var copiedFrom: MachineID?
    /// Whether the guest still goes by what the copied disk says it is: its next boot gets an identity of its own.
    @FalseWhenAbsent package var needsIdentity: Bool
    /// The version of the guest agent that answered last; nil before.
    package var agentVersion: String?
    /// Whether it has got its files; nil while it has not, or has none.
    package var hasFiles: Bool?
    /// When it was used last, to within a tenth of its idle time; nil where it is not stopped for want of use.
    package var lastActivity: Timestamp?
    /// The boot of its host in which its node looked at it last; nil where that never mattered.
    package var bootID: String?
    /// What a suspend has kept of the last run, until a start goes on with it; nil is nothing.
    package var suspended: SuspendedRun?
    /// The template that it goes on from, while copies of it begin with that too; nil is none.
    package var forking: TemplateID?
    /// What became of the fork that was carried out last.
    package var forked: ForkOutcome?
    /// The template of ``MachineSpec/origin`` that it has begun with; nil is none yet.
    package var beganWith: TemplateID?
    /// The snapshot that was taken of it last, or that it began with later.
    package var lastSnapshot: SnapshotID?
    /// On how many layers of forks and snapshots its disk stands from its next start; nil is none.
    package var diskLayers: Int?
    /// The copy of its disks that a failover starts from.
    package var replica: ReplicaStatus?
    /// How its backups have gone; nil before the first.
    package var backup: BackupStatus?
    /// Another node that has the image and the kernel of this HA VM.
    package var standby: NodeID?
    /// How the last migration ended.
    package var migrated: MigrationOutcome?
    /// Its latest change of node; nil if it is on its first.
    package var move: MachineMove?
    /// The W3C trace context of the last step of its creation, until it is ready for the first time.
    package var trace: String?

    /// The status of a machine that was just made.
    package init(phase: MachinePhase = .pending) {
        self.phase = phase
        runGeneration = 0
        observedGeneration = 0
        observedStart = 0
        observedRestart = 0
        _volumes = EmptyWhenAbsent(wrappedValue: [])
        addresses = []
        ports = []
        conditions = []
        timeline = []
        restarts = 0
        _needsIdentity = FalseWhenAbsent(wrappedValue: false)
    }
}
