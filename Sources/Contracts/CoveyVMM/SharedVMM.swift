package import CoveyModel

/// A driver whose VMMs can run several VMs in one kernel, if they were launched with ``LaunchPlan/acceptsMembers``.
package protocol KernelSharingVMMDriver: VMMDriver {
    /// Opens a second connection to a VMM. The handle's control socket is a link to ``LaunchPlan/sharingSocket(in:)``.
    /// Errors: as ``VMMDriver/adopt(_:)``.
    func share(_ handle: MachineHandle) async throws -> any SharedVMM

    /// What the host lets a VMM hold whose guest may use a part of its memory.
    func memoryLimit(for used: ByteCount, of guest: GuestSize) -> ByteCount
}

/// What the memory of a VMM depends on.
package struct GuestSize: Hashable, Codable, Sendable {
    /// All of it, with the room.
    package let memory: ByteCount
    package let cpus: Int
    package let accelerator: Accelerator
    /// Whether it maps a template.
    package let hasTemplate: Bool

    package init(memory: ByteCount, cpus: Int, accelerator: Accelerator, hasTemplate: Bool) {
        self.memory = memory
        self.cpus = cpus
        self.accelerator = accelerator
        self.hasTemplate = hasTemplate
    }
}

/// A device of a member of a shared kernel.
package enum MemberDevice: Sendable {
    case disk(DiskPlan, limit: TrafficLimit?)
    case interface(InterfacePlan)
    case share(SharePlan)
    /// Carries all channels.
    case channels
}

/// A place on a bridge.
package struct BridgePlace: Hashable, Codable, Sendable {
    /// The device numbers of one bridge.
    package static let numbers = 1...31

    /// The hot-plug slot of the bridge.
    package let slot: Int
    package let number: Int

    package init(slot: Int, number: Int) {
        self.slot = slot
        self.number = number
    }
}

/// A VMM whose guest has several members.
package protocol SharedVMM: BackupVMM {
    var devices: any MemberDevices { get }
}

/// The members' devices in a VMM. Its guest must scan for a new device, and let go of one before its removal.
/// Every removal is idempotent, and also clears what an interrupted addition has left.
package protocol MemberDevices: Sendable {
    func addBridge(slot: Int) async throws

    /// Waits for the guest to turn the slot off, and asks it to if it does not. The bridge's devices go with it.
    func removeBridge(slot: Int) async throws

    func add(_ device: MemberDevice, at place: BridgePlace) async throws

    func remove(at place: BridgePlace) async throws

    /// Adds a guest channel that listens on a new socket.
    func addChannel(named name: String, socket: String) async throws

    func removeChannel(named name: String) async throws

    /// Opens the disk with this plan's serial for writing, and removes its ``DiskPlan/hasBarrier``. Idempotent.
    /// Errors: ``ErrorCode/conflict`` if it has none; ``ErrorCode/failure`` if another VMM has the file open.
    func makeWritable(_ disk: DiskPlan) async throws

    /// Limits a disk for all members that have it. Its present rates stay where they are lower.
    func lowerLimit(ofDisk serial: String, to limit: TrafficLimit) async throws

    /// Closes the files of a disk that the VMM has from before it was shared. Its device stays, without content.
    func closeOwnDisk(serial: String) async throws

    /// Closes the tap of an interface of the launch plan.
    func closeOwnInterface(_ index: Int) async throws
}

extension LaunchPlan {
    /// The most VMs in one kernel.
    package static let mostMembers = 30

    /// The second control socket in a run's directory.
    package static func sharingSocket(in runFolder: String) -> String { "\(runFolder)/sharing" }
}
