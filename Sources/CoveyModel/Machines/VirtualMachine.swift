/// A machine: what is wanted of it and what was seen.
package struct VirtualMachine: Hashable, Codable, Sendable {
    /// Id, name, tenant, labels.
    package var metadata: Metadata<VirtualMachine>
    /// What is wanted.
    package var spec: MachineSpec
    /// What was seen.
    package var status: MachineStatus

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

extension RestartPolicy: Codable {
    package init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let text = try container.decode(String.self)
        guard let value = RestartPolicy(text) else {
            throw DecodingError.dataCorruptedError(
                in: container, debugDescription: "\(text) is not a valid restart policy")
        }
        self = value
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(description)
    }
}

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

/// What is wanted of a machine.
package struct MachineSpec: Hashable, Codable, Sendable {
    /// The wanted state.
    package var wanted: WantedState
    /// The image's name as the user wrote it.
    package var image: String
    /// The image that the name meant when the machine was made.
    package var imageID: ImageID?
    /// The kernel's name; nil is the default when the machine was made.
    package var kernel: String?
    /// The kernel that was chosen.
    package var kernelID: KernelID?
    /// Virtual CPUs.
    package var cpus: Int
    /// Memory.
    package var memory: ByteCount
    /// Size of the root disk; nil is the default.
    package var disk: ByteCount?
    /// Volumes, in the order in which the machine sees them.
    @EmptyWhenAbsent package var volumes: [VolumeMount]
    /// A disk of its own for passing work; nil is none.
    package var scratch: ScratchDisk?
    /// Folders of the host.
    @EmptyWhenAbsent package var shares: [SharedFolder]
    /// Interfaces, in the order in which the machine sees them; empty is no network.
    @EmptyWhenAbsent package var networks: [NetworkAttachment]
    /// Ports of the host that lead to the first interface.
    @EmptyWhenAbsent package var ports: [PublishedPort]
    /// What it reaches outside; nil is what its networks say.
    package var egress: EgressPolicy?
    /// What each interface may send, and as much receive, in a second; nil is without bound.
    package var networkLimit: TrafficLimit?
    /// What each disk may read and write in a second; nil is without bound.
    package var diskLimit: TrafficLimit?
    /// The VMM; nil is the node's default.
    package var driver: DriverName?
    /// The accelerator.
    package var accel: Accelerator
    /// What happens after a crash.
    package var restart: RestartPolicy
    /// The program that is the machine's purpose; the machine stops when it ends. Nil boots the image's own init,
    /// or its entrypoint where it has none.
    package var program: Program?
    /// Environment for every program that the agent starts.
    package var environment: [String: String]
    /// Files that it gets before its program begins for the first time.
    @EmptyWhenAbsent package var files: [MachineFile]
    /// Whether the daemon deletes it when it has stopped.
    package var removeWhenStopped: Bool
    /// When it counts as ready.
    package var ready: ReadyCheck
    /// The probe, where ``ready`` is ``ReadyCheck/probe``.
    package var readyProbe: Probe?
    /// How long a stop may take before it is forced, in milliseconds.
    package var stopTimeoutMilliseconds: Int64
    /// Whether a stop does not ask the guest first.
    package var forceStop: Bool
    /// Whether its stop keeps the memory, for the next start to go on with.
    @FalseWhenAbsent package var suspends: Bool
    /// Whether the next start boots, and drops what a suspend has kept.
    @FalseWhenAbsent package var startsCold: Bool
    /// Raised by each `start`: a run is wanted where there is none.
    package var startRequest: Int64
    /// Raised by each `restart`: a new run is wanted even though the machine runs.
    package var restartRequest: Int64
    /// Whether the machine is to be deleted.
    package var deleting: Bool
    /// What it is for, for people; nil says nothing.
    package var description: String?
    /// Whether it may be deleted only after somebody has taken that back.
    @FalseWhenAbsent package var protected: Bool
    /// The machine whose disk it began with; nil began with its image.
    package var source: MachineSource?
    /// How it is found out whether it is well; nil is not at all.
    package var health: HealthCheck?
    /// When the daemon deletes it; nil is never.
    package var expiresAt: Timestamp?
    /// After how long without use the daemon stops it, in milliseconds; nil is never.
    package var idleStopMilliseconds: Int64?
    /// Whether it is started each time that its host has booted.
    @FalseWhenAbsent package var startAtBoot: Bool
    /// What happens when its host goes down; nil is ``HostShutdownAction/stop``.
    package var onHostShutdown: HostShutdownAction?
    /// Its host goes down; nil where it does not.
    package var hold: HostHold?
    /// Public keys of ssh that may log in beside those of who may run programs in it, a line each.
    @EmptyWhenAbsent package var sshKeys: [String]
    /// The copies that were asked for last while it ran; nil is none.
    package var fork: ForkRequest?
    /// The running machine that it is a copy of; nil began with an image or a disk.
    package var origin: MachineOrigin?
    /// The pool that it waits in until somebody wants it; nil is none.
    package var pool: PoolID?
    /// The snapshots that are taken of it by themselves; nil is none.
    package var snapshots: SnapshotSchedule?
    /// How its processes are run; nil is as the image says.
    package var runtime: RuntimeOptions?

    /// Makes a spec with the defaults of `covey vm create`.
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

    /// How long a stop may take before it is forced.
    package var stopTimeout: Duration { .milliseconds(stopTimeoutMilliseconds) }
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
