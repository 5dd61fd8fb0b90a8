package import CoveyModel

/// A disk as a VMM is to open it.
package struct DiskPlan: Hashable, Sendable {
    /// How the bytes lie in the file.
    package enum Format: String, Codable, Sendable { case raw, qcow2 }

    /// The file.
    package var path: String
    /// How the bytes lie in it.
    package var format: Format
    /// The raw file that a qcow2 overlay stands on; nil without one.
    package var backing: String?
    /// The qcow2 files between the two, the upper ones first; nobody writes to them.
    package var between: [String] = []
    /// Whether the guest may only read.
    package var readOnly: Bool
    /// At most 20 bytes, seen by the guest as the virtio-blk serial.
    package var serial: String
    /// Whether the path is a block device and not a file.
    package var isDevice: Bool
    /// The place, of ``LaunchPlan/slots``, that it is plugged into, so that it can be unplugged while the machine runs;
    /// nil is none of them.
    package var slot: Int?
    /// Whether the guest sees a read-only disk as a writable one whose writes fail, so that
    /// ``MemberDevices/makeWritable(_:)`` can change that under a mounted file system. Not for a disk in a slot.
    package var hasBarrier = false

    /// The serial of the disk with Covey's own programs.
    package static let toolsSerial: String = "covey-tools"

    /// Whether ``LaunchPlan/diskLimit`` applies to it.
    package var takesLimit: Bool { serial != Self.toolsSerial }

    /// Makes a disk of a plan.
    package init(
        path: String, format: Format, backing: String? = nil, readOnly: Bool, serial: String, isDevice: Bool = false,
        slot: Int? = nil
    ) {
        self.path = path
        self.format = format
        self.backing = backing
        self.readOnly = readOnly
        self.serial = serial
        self.isDevice = isDevice
        self.slot = slot
    }
}

/// All that a driver needs to start a VMM, fully resolved: drivers hold no policy.
package struct LaunchPlan: Hashable, Sendable {
    /// The machine.
    package var machine: MachineID
    /// The machine's name, for people who read a process list.
    package var name: String
    /// The daemon root's instance.
    package var instance: InstanceID
    /// The run; part of the name of every host object.
    package var runGeneration: Int64
    /// `kvm` or `tcg`; never `auto`.
    package var accelerator: Accelerator
    /// Virtual CPUs.
    package var cpus: Int
    /// Guest memory.
    package var memory: ByteCount
    /// The uncompressed ELF kernel; ``user`` must be able to read the file, though not to enter its folder.
    package var kernel: String
    /// The initramfs; readable as the kernel is.
    package var initramfs: String
    /// Kernel arguments that do not depend on the VMM.
    package var kernelArguments: [String]
    /// The disks, in the order in which the guest sees them.
    package var disks: [DiskPlan]
    /// What each disk that may be written to reads and writes in a second; nil is without bound.
    package var diskLimit: TrafficLimit?
    /// The network interfaces, in the order in which the guest sees them.
    package var interfaces: [InterfacePlan]
    /// Folders of the host, served already.
    package var shares: [SharePlan]
    /// A folder of this run that only root can enter, for sockets; it exists.
    package var runFolder: String
    /// Where older daemons had the guest's memory, as a file that ``VMMDriver/destroy(_:)`` removes.
    package var memoryFile: String
    /// The console log; rotated, at most ``consoleLimit`` in all.
    package var consoleLog: String
    /// The most that the console log may take on disk.
    package var consoleLimit: ByteCount
    /// The uid and gid that the VMM runs as.
    package var user: UInt32
    /// What the guest goes on from; nil is a boot.
    package var state: SavedState?
    /// So many places it has that disks are plugged into while it runs; none costs nothing.
    package var slots: Int
    /// Further slots, into which the shares are plugged after a restore: a device of theirs cannot be part of saved state.
    package var shareSlots = 0
    /// Whether it has a device by which its guest says what it does not use, which the host takes back.
    package var givesMemoryBack = false
    /// What the guest gets in addition to ``memory``.
    package var memoryPadding = ByteCount(0)
    /// How many CPUs' worth of time the VMM may use; nil is unlimited.
    package var cpuLimit: Double?
    /// Whether a user has asked for ``cpuLimit``, and only the host can enforce it.
    package var requiresCPULimit: Bool = false
    /// Whether a guest under KVM sees the processor's virtualization extensions, and so can run VMs of its own.
    package var nestedVirtualization = false
    /// Whether the guest comes from another VMM: ``MigratingVMM/beginReceiving(_:)``.
    package var awaitsMigration = false
    /// Whether other VMs may join its kernel, if the driver is a ``KernelSharingVMMDriver``.
    package var acceptsMembers = false
    /// Whether such a VM is likely, and may bring shares. Their servers cannot map a template's memory.
    package var expectsMembers = false
    /// The part of ``memory`` that is for VMs that may join. The host provides it only when they do.
    package var room = ByteCount(0)

    /// Drivers other than QEMU ignore it.
    package var tuning = DeviceTuning()

    /// Makes a plan.
    package init(
        machine: MachineID, name: String, instance: InstanceID, runGeneration: Int64, accelerator: Accelerator,
        cpus: Int, memory: ByteCount, kernel: String, initramfs: String, kernelArguments: [String] = [],
        disks: [DiskPlan], diskLimit: TrafficLimit? = nil, interfaces: [InterfacePlan] = [], shares: [SharePlan] = [],
        runFolder: String, memoryFile: String, consoleLog: String, consoleLimit: ByteCount = .mebibytes(8),
        user: UInt32,
        state: SavedState? = nil,
        slots: Int = 0
    ) {
        self.machine = machine
        self.name = name
        self.instance = instance
        self.runGeneration = runGeneration
        self.accelerator = accelerator
        self.cpus = cpus
        self.memory = memory
        self.kernel = kernel
        self.initramfs = initramfs
        self.kernelArguments = kernelArguments
        self.disks = disks
        self.diskLimit = diskLimit
        self.interfaces = interfaces
        self.shares = shares
        self.runFolder = runFolder
        self.memoryFile = memoryFile
        self.consoleLog = consoleLog
        self.consoleLimit = consoleLimit
        self.user = user
        self.state = state
        self.slots = slots
    }

    /// What the guest may use at first.
    package var ownMemory: ByteCount { ByteCount(memory.bytes - room.bytes) }

    /// The guard's name for the VMM's process: unique per instance, machine and run.
    package var processName: String { "vm-\(machine)-\(runGeneration)" }
}
