package import CoveyModel

/// What identifies a VMM over a daemon's restart. Kept in a file, apart from the machine's durable description.
package struct MachineHandle: Hashable, Codable, Sendable {
    /// The record's format.
    package var version: Int
    /// The machine.
    package var machine: MachineID
    /// The run.
    package var runGeneration: Int64
    /// The driver that started it.
    package var driver: DriverName
    /// The VMM's version.
    package var vmmVersion: String
    /// The accelerator in use.
    package var accelerator: Accelerator
    /// The VMM as a process.
    package var process: ProcessIdentity
    /// The guard's name for it.
    package var processName: String
    /// The VMM's control socket.
    package var controlSocket: String
    /// The socket of the guest channel.
    package var guestSocket: String
    /// The guest memory's file.
    package var memoryFile: String
    /// The pipe that the guest's serial port reads from; nil where it has none, as with a VMM of an older daemon.
    package var consoleInput: String?
    /// The guard's names for the processes that serve the VMM: those of its shared folders. Nil is none,
    /// as with a VMM of an older daemon.
    package var helpers: [String]?
    /// True for a run that has joined another's VMM, which ``process`` then names.
    package var hasJoined: Bool?

    /// Makes a handle of the current format.
    package init(
        machine: MachineID, runGeneration: Int64, driver: DriverName, vmmVersion: String, accelerator: Accelerator,
        process: ProcessIdentity, processName: String, controlSocket: String, guestSocket: String, memoryFile: String,
        consoleInput: String? = nil, helpers: [String]? = nil
    ) {
        version = 1
        self.machine = machine
        self.runGeneration = runGeneration
        self.driver = driver
        self.vmmVersion = vmmVersion
        self.accelerator = accelerator
        self.process = process
        self.processName = processName
        self.controlSocket = controlSocket
        self.guestSocket = guestSocket
        self.memoryFile = memoryFile
        self.consoleInput = consoleInput
        self.helpers = helpers
    }
}

/// Something that a VMM said, or its end.
package enum VMMEvent: Hashable, Sendable {
    /// The CPUs run.
    case resumed
    /// The CPUs are stopped.
    case paused
    /// A write of the guest found the host's disk full. The VMM stops the CPUs, and repeats it when they are resumed.
    case diskFull
    /// The guest powered itself off, or did as it was asked.
    case guestPoweredOff
    /// The guest reset itself: a reboot or a panic, which only the guest agent can tell apart.
    case guestReset
    /// A program in the guest opened the channel, or closed it: its agent has come, or is gone.
    case guestChannel(open: Bool)
    /// The process is gone; the status is nil where nobody knows it.
    case exited(ProcessExit?)
}

/// What a driver does. Optional abilities are refinements of ``RunningVMM``.
package protocol VMMDriver: Sendable {
    /// Which driver it is.
    var name: DriverName { get }

    /// What it finds on this host; never fails, but says why not.
    func fingerprint() async -> DriverFacts

    /// The accelerator that a wish comes to on this host. Errors: ``ErrorCode/unsupported`` with the reason.
    func accelerator(_ wanted: Accelerator) async throws -> Accelerator

    /// Starts a VMM **with its CPUs stopped**. On failure nothing is left behind.
    func launch(_ plan: LaunchPlan) async throws -> any RunningVMM

    /// Takes over a VMM that runs already. Errors: ``ErrorCode/notFound`` where the process is gone,
    /// ``ErrorCode/deadline`` where it does not answer.
    func adopt(_ handle: MachineHandle) async throws -> any RunningVMM

    /// Ends the process whatever it does, waits until it is gone, and removes what ``launch(_:)`` made.
    /// Needs no answer from the VMM and is idempotent.
    func destroy(_ handle: MachineHandle) async throws
}

/// A driver that can tell how a VMM ended while no daemon listened.
package protocol RecollectingVMMDriver: VMMDriver {
    /// What an ended VMM would have said last, ending with ``VMMEvent/exited(_:)``; to be asked before
    /// ``VMMDriver/destroy(_:)``. Errors: ``ErrorCode/conflict`` while it runs.
    func lastEvents(_ handle: MachineHandle) async throws -> [VMMEvent]
}

/// A VMM that this daemon speaks to.
package protocol RunningVMM: Sendable {
    /// What identifies it.
    var handle: MachineHandle { get }

    /// What it says, ending with ``VMMEvent/exited(_:)``, or without it after ``detach()``. One reader.
    /// After ``VMMDriver/adopt(_:)`` the first event says whether the CPUs run. Every later change is an event too.
    var events: AsyncStream<VMMEvent> { get }

    /// Lets the CPUs go.
    func resume() async throws

    /// Presses the power button; the guest may ignore it.
    func powerDown() async throws

    /// Ends the connection and leaves the VMM running.
    func detach() async
}

/// A VMM that changes disks of a machine that runs; ``DriverFacts/live`` says which of it the driver can.
package protocol DiskChangingVMM: RunningVMM {
    /// Lets a disk grow; the guest hears of it. A size that it has already changes nothing.
    ///
    /// - Parameters:
    ///   - disk: Its place in ``LaunchPlan/disks``.
    ///   - size: In whole sectors of 512 bytes.
    /// - Throws: ``ErrorCode/failure`` with the VMM's reason where this disk cannot; ``ErrorCode/exhausted`` on a full
    ///   host disk.
    func grow(disk: Int, to size: ByteCount) async throws

    /// Bounds what a disk reads and writes in a second; nil takes the bound away.
    /// Errors: ``ErrorCode/failure`` with the VMM's reason.
    func limit(disk: Int, to limit: TrafficLimit?) async throws
}

/// A VMM whose CPUs can be stopped and let go.
package protocol PausableVMM: RunningVMM {
    /// Stops the CPUs.
    func pause() async throws
}

/// A VMM that can keep its guest from writing while the host copies the disks.
package protocol HoldingVMM: PausableVMM {
    var isHeld: Bool { get }

    /// Runs `body` with the CPUs and devices stopped, which causes no event. A resume meanwhile takes effect afterwards.
    /// It fails if the VMM has exited by then.
    func whileHeld(_ body: () async throws -> Void) async throws
}

/// A VMM that keeps running when its guest's kernel powers off: the kernel halts instead.
package protocol HaltingVMM: RunningVMM {}
