package import CoveyModel

/// The hosts that a history runs on, simulated or real. They start as one cluster without resources.
package protocol Fleet: Sendable {
    /// The hosts' names, which are also their node names.
    var hosts: [String] { get }
    /// Holds each host's daemon root under the host's name.
    var directory: String { get }
    /// What resources are made from.
    var materials: Materials { get }
    /// The hosts' time.
    var now: Timestamp { get }

    /// Runs a command against a host's daemon, and gives up if it waits for long.
    func covey(_ words: [String], on host: String) async throws -> Reply
    /// Starts a command, which then runs beside the next steps.
    func launch(_ words: [String], on host: String) async throws
    /// Waits for the launched commands, and gives up those that take long.
    func awaitLaunched() async throws
    /// Nil if the host cannot read them.
    func records(from host: String, withOperations: Bool) async throws -> Records?
    /// Lets time pass.
    func pass(_ duration: Duration) async throws
    /// Whether a check that has been failing since `start` has had enough time.
    func isOverdue(since start: (time: Timestamp, real: ContinuousClock.Instant)) -> Bool

    /// Changes a host; it is not already in that state.
    func apply(_ event: HostEvent, to host: String) async throws
    /// Cuts a host's power during the next command; a greater `delay` is later. ``HostEvent/powerOff`` follows.
    func doom(_ host: String, delay: Int) async throws
    /// Joins a standalone host to the cluster of a member.
    func join(_ host: String, through member: String) async throws
    /// Restores a backup while all daemons are stopped.
    func restore(_ file: String, on host: String) async throws

    /// The markers that a guest sees on its disks, by serial; nil if it does not answer.
    func markers(of machine: VirtualMachine, on host: String) async throws -> [String: String]?
    /// Has a guest write and sync a marker. Returns whether that was acknowledged.
    func write(_ marker: String, to serial: String, of machine: VirtualMachine, on host: String) async throws -> Bool
    /// The VMs that have a VMM on a host.
    func vmms(on host: String) throws -> Set<MachineID>
    /// What went wrong between the checks.
    func violation() throws -> Violation?
}

/// What resources are made from.
package struct Materials: Sendable {
    package let image: String
    package let kernel: String
    let diskMebibytes: Int
    let isSimulated: Bool
    /// How long the trash keeps an entry.
    let trashTime: Duration

    /// - Parameters:
    ///   - diskMebibytes: The size of new root disks and volumes.
    ///   - isSimulated: Whether the hosts' disks can be filled, and their links slowed.
    ///   - trashTime: How long the trash keeps an entry.
    package init(
        image: String, kernel: String, diskMebibytes: Int, isSimulated: Bool, trashTime: Duration = .seconds(86400)
    ) {
        self.image = image
        self.kernel = kernel
        self.diskMebibytes = diskMebibytes
        self.isSimulated = isSimulated
        self.trashTime = trashTime
    }
}

/// What happens to a host.
package enum HostEvent: String, Sendable {
    case killDaemon = "kill -9 the daemon"
    case stopDaemon = "systemctl stop covey"
    case powerOff = "power off"
    case start = "boot, or start the daemon"
    case cut = "cut off from etcd"
    case reconnect = "reconnect to etcd"
    case fillDisk = "fill the disk"
    case crowdDisk = "leave 1.5 GiB free on the disk"
    case freeDisk = "free the disk"
    case slowDown = "slow down the copies that it sends"
    case speedUp = "send copies at full speed"
}

/// How a command ended.
package struct Reply: Sendable {
    /// Nil if it was given up.
    package let code: Int32?
    package let output: String
    package let error: String

    /// Puts the parts together.
    package init(code: Int32?, output: String, error: String) {
        (self.code, self.output, self.error) = (code, output, error)
    }

    func mentions(_ name: String) -> Bool {
        (output + " " + error).split { !$0.isLetter && !$0.isNumber && $0 != "-" }.contains(name[...])
    }
}

/// What the cluster says about itself.
package struct Records: Sendable {
    /// The members.
    package var nodes: [Node] = []
    /// The VMs.
    package var machines: [VirtualMachine] = []
    /// The volumes.
    package var volumes: [Volume] = []
    /// The images.
    package var images: [Image] = []
    /// The kernels.
    package var kernels: [Kernel] = []
    /// The snapshots.
    package var snapshots: [Snapshot] = []
    /// The pools.
    package var pools: [Pool] = []

    /// The services.
    package var services: [ReplicatedService] = []
    /// The stacks that have a record.
    package var stackRecords: [StackRecord] = []
    /// The names of the tasks.
    package var tasks: [String] = []
    /// The names of the secrets.
    package var secrets: [String] = []
    /// The operations. Only the end of a history looks at them.
    package var operations: [Operation] = []

    /// An empty cluster.
    package init() {}

    var members: [String] { nodes.map(\.metadata.name).sorted() }

    func node(_ id: NodeID?) -> Node? { nodes.first { $0.metadata.id == id } }

    func host(_ id: NodeID?) -> String? { node(id)?.metadata.name }

    func machine(_ name: String) -> VirtualMachine? { machines.first { $0.metadata.name == name } }

    /// The names of a VM's root disk and volumes, by serial.
    func disks(of machine: VirtualMachine) -> [String: String] {
        var disks = ["covey-root": machine.metadata.name]
        for volume in volumes where machine.spec.volumes.contains(where: { $0.volumeID == volume.metadata.id }) {
            disks["covey-vol-\(volume.metadata.id.tail(10))"] = volume.metadata.name
        }
        return disks
    }
}

/// A broken invariant.
package struct Violation: Error, Sendable {
    /// The invariants, in their parts.
    package enum Rule: String, Sendable {
        case runsOnce = "a VM runs at most once"
        case keepsWrites = "only a crash loses writes, and only those after the reported replica"
        case keepsLastCopy = "a last copy is deleted only by a command that names or lists it"
        case keepsData = "data that no command has purged is in the trash, until its time ends or an event evicts it"
        case keepsNeeded = "a volume stays while it is protected, or while a VM or a service needs it"
        case doesWhatItPrints = "a command that exits with 0 did what it printed"
        case keepsReplica = "planned work leaves a replicated VM or volume its replica"
        case keepsBackups = "a volume's backups continue, whichever VM has it"
        case expiresBackups = "a volume's old backups expire, whichever VM made them"
        case keepsLastBackup = "the last backup of a volume or a member stays, and no cluster deletes another's"
        case restoresAll = "a restore that exits with 0 has all that its backup declares, with that backup's data"
        case separatesSeries = "a cluster gets the data of another series only by choice"
        case reportsIncomplete = "a stack whose last backup lacks something says so"
        case backedUpIsTrue = "BackedUp means that the store has a backup"
        case replicatedIsTrue = "Replicated means that a failover would work"
        case readyIsTrue = "ready means that the bytes exist"
        case runningIsTrue = "running means that a VMM exists"
        case drainIsComplete = "a drain that succeeds leaves nothing, and nothing arrives after it"
        case boundsReplicas = "without a fault, a service keeps its ready count, and has at most one extra replica"
        case removesLostNode = "a lost node can be removed, and its replicated VMs and volumes survive that"
        case recovers = "after the faults every daemon is up, every operation ends and every VM starts"
        case leaksNothing = "nothing leaks"
    }

    /// What was broken.
    package let rule: Rule
    /// What was seen.
    package let message: String

    /// Puts the parts together.
    package init(_ rule: Rule, _ message: String) { (self.rule, self.message) = (rule, message) }
}
