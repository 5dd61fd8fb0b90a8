internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

/// What a worker holds of a run that it launched or adopted.
struct ActiveRun {
    /// The run.
    let generation: Int64
    /// The VMM.
    let vmm: any RunningVMM
    /// Carries the VMM's events to the mailbox; ends with the VMM.
    let events: Task<Void, Never>
    /// Keeps a session with the guest agent.
    let link: Task<Void, Never>
    /// The snapshot's memory that it shares, for others that begin with it; nil where it was adopted, or shares none.
    var memory: SharedDescriptor?
    /// When it was launched or adopted, on the measuring clock.
    let attachedAt: Duration
    /// The session, while there is one.
    var session: (any GuestSession)?
    /// The host name that the guest of this session has or is being told; empty where the agent does not say, nil
    /// before it is configured.
    var guestName: String?
    /// Tells the guest another name.
    var telling: Task<Void, Never>?
    /// Records execs by id; each ends with the exit code, or nil where it was interrupted.
    var recorders: [String: Task<Int32?, Never>] = [:]
    /// Listen for the ends of those who serve the host's folders.
    var shares: [Task<Void, Never>] = []
    /// Which folders, by their places in the spec, are not served any more.
    var lostShares: Set<Int> = []
    /// Gives an agent that has ended a while to come back.
    var guestAlarm: Task<Void, Never>?
    /// Whether the CPUs are stopped.
    var paused = false
    /// Since when, on the measuring clock.
    var pausedAt: Duration?
    /// How long they stood still before that.
    var stoodStill = Duration.zero
    /// Why its CPUs cannot be stopped.
    var pauseRefused: CoveyError?
    /// Writes the memory, so that the machine can go on with it.
    var saving: Task<Void, Never>?
    /// Why what was written of it is of no use, until that is stored.
    var notSaved: CoveyError?
    /// Why its memory cannot be kept.
    var suspendRefused: CoveyError?
    /// Sets the guest's clock after a pause.
    var waking: Task<Void, Never>?
    /// What is known of the machine's health.
    var health = RunHealth()
    /// Whether anybody uses it; nil where that does not matter.
    var idle: IdleMeter?
    /// Set while a stop is under way.
    var stopping: Stopping?
    /// What the guest said that it is about to do.
    var announced: RunEnd?
    /// Whether the guest said that it goes down in order, without saying how.
    var orderly = false
    /// What the VMM said of the guest.
    var seen: RunEnd?
    /// The exit code of the machine's program.
    var programExit: Int32?
    /// Why the guest could not be made what it is for.
    var refused: CoveyError?
    /// Whether what the machine is for has begun: programs can be run in it.
    var serving = false
    /// Whether the machine is what ``MachineSpec/ready`` asks.
    var ready = false
    /// What the guest is asked to find out before it is; nil is nothing.
    var awaits: GuestReadiness?
    /// Why it is not, as far as the guest has said.
    var problem: String?
    /// When what it is for began, on the measuring clock.
    var servingAt: Duration?
    /// When the CPUs were let go, on the measuring clock; nil where the run was adopted.
    var resumedAt: Duration?
    /// When the agent answered.
    var answeredAt: Duration?
    /// What the agent says that it is.
    var agentVersion: String?
    /// How long the agent took from its first instruction to the mounted root.
    var agentTook: Duration?

    /// Changes disks of the run.
    var changing: Task<Void, Never>?
    /// What the disks were to be like when that was tried last.
    var tried: MachineShape?
    /// Volumes that were to be plugged in and could not be.
    var triedVolumes: Set<VolumeID> = []
    /// What could not be done then, by field.
    var problems: [String: String] = [:]

    /// A stop that is under way.
    struct Stopping {
        /// When it is forced.
        var deadline: Duration
        /// Whether the VMM was killed already.
        var forced: Bool
        /// What the end is.
        var because = RunEnd.stopped
    }

    /// Since when its CPUs go, as far as this daemon knows.
    var begunAt: Duration { resumedAt ?? attachedAt }

    /// Whether guest, VMM or user said that it ends.
    var isGoingDown: Bool { announced != nil || orderly || seen != nil || stopping != nil || programExit != nil }

    /// What became of the run, once its VMM is gone.
    func end(_ exit: ProcessExit?) -> RunEnd {
        if let stopping { return stopping.because }
        if let announced, announced == .rebooted { return .rebooted }
        if programExit != nil { return .programExited }
        // Some VMMs know no other end than a reset: what the guest announced counts.
        if announced == .poweredOff { return .poweredOff }
        if let seen { return seen == .crashed && orderly ? .rebooted : seen }
        if exit == .exited(0) { return .poweredOff }
        return .vmmDied
    }

    /// Lets go of everything but the VMM.
    func release() async {
        link.cancel()
        events.cancel()
        guestAlarm?.cancel()
        for share in shares { share.cancel() }
        telling?.cancel()
        changing?.cancel()
        saving?.cancel()
        waking?.cancel()
        health.cancel()
        for recorder in recorders.values { recorder.cancel() }
        await session?.close()
        await link.value
        await events.value
        await telling?.value
        await changing?.value
        await saving?.value
        for share in shares { await share.value }
        await waking?.value
        await health.end()
        for recorder in recorders.values { _ = await recorder.value }
    }
}

/// What became of a run whose VMM is gone.
struct EndedRun {
    /// The run.
    let generation: Int64
    /// What ended it.
    let end: RunEnd
    /// How its VMM ended; nil where nobody saw it.
    let exit: ProcessExit?
    /// The exit code of the machine's program.
    let code: Int32?
}

/// What a worker is told.
enum WorkerLetter: Hashable, Sendable {
    /// Look at what is wanted.
    case look
    /// An operation on this machine is new or was taken back.
    case operation(Operation)
    /// The VMM of a run said something.
    case vmm(Int64, VMMEvent)
    /// The guest agent of a run was reached; the session waits in ``SessionBox``.
    case connected(Int64)
    /// The guest agent of a run said something.
    case guest(Int64, GuestEvent)
    /// The guest agent of a run has ended, and none has come back in time.
    case guestLost(Int64)
    /// Disks of a run were changed, or could not be.
    case changed(Int64, DiskChange)
    /// A volume of a run was plugged or unplugged, or could not be.
    case volume(Int64, VolumeChange)
    /// The disk that the machine begins with was copied, or could not be.
    case copied(CoveyError?)
    /// The memory of a run was written, or could not be.
    case saved(Int64, SuspendedRun?, CoveyError?)
    /// Copies of the machine were made, or could not be.
    case forked(ForkOutcome)
    /// Layers below the machine's disk were merged, or could not be.
    case merged(CoveyError?)
    /// What served a folder of a run, by its place in the spec, has ended.
    case shareLost(Int64, Int)
    /// Whether the guest agent of a run answered when it was asked whether it is there.
    case pulse(Int64, answered: Bool)
    /// The program of an exec has ended, and its end is recorded.
    case recorded(Int64, String, Int32)

    /// Whether it is taken in again where the store did not answer. A guest is reached anew instead: what it said of
    /// itself when it was reached is old by then.
    var isRepeated: Bool { if case .connected = self { false } else { true } }
}
