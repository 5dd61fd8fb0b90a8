internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// What VMs must have in common to start from one boot template.
struct BootTemplateKey: Hashable, Codable, Sendable {
    /// Names the host objects of the one guest that a node boots for its templates.
    static let builder = MachineID(high: 0, low: 0)

    /// Its VMs share the secrets that the kernel made while it booted.
    let tenant: String
    let driver: DriverName
    private let accelerator: Accelerator
    private let cpus, disks, interfaces, slots, shares: Int
    private let memory, memoryPadding: ByteCount
    /// Nil without any.
    private let room: ByteCount?
    private let hasBalloon, isNested: Bool
    private let tuning: DeviceTuning?
    private let kernel, initramfs, tools: String
    private let kernelArguments: [String]
    /// Which disks are read-only, if the guest keeps its devices.
    private let keptDisks: [Bool]?
    /// Templates are not synced to disk, so none may outlive the host's boot.
    private let bootID: String
    private let files: [FileVersion]

    /// Nil for a VM with more shares than hot-plug slots. Disks in hot-plug slots do not count. Blocks.
    init?(_ plan: LaunchPlan, of tenant: String, driver: any BootTemplateVMMDriver, on node: NodeContext) throws {
        guard plan.shares.count <= plan.slots, let tools = plan.disks.first(where: \.readOnly)?.path else { return nil }
        self.tenant = tenant
        self.driver = driver.name
        accelerator = plan.accelerator
        bootID = node.bootID
        (cpus, interfaces, slots, shares) = (plan.cpus, plan.interfaces.count, plan.slots, plan.shares.count)
        disks = plan.disks.count { $0.slot == nil }
        (memory, memoryPadding) = (plan.memory, plan.memoryPadding)
        room = plan.room.bytes > 0 ? plan.room : nil
        (hasBalloon, isNested) = (plan.givesMemoryBack, plan.nestedVirtualization)
        (kernel, initramfs, self.tools, kernelArguments) = (plan.kernel, plan.initramfs, tools, plan.kernelArguments)
        tuning = plan.tuning
        keptDisks = driver.resetsDevices ? nil : plan.disks.map(\.readOnly)
        files = try Self.versions(plan.kernel, plan.initramfs)
    }

    var keepsDevices: Bool { keptDisks != nil }

    /// The empty file that stands for the disks of a guest that keeps its devices.
    static func emptyDisk(on node: NodeContext) -> String { "\(node.layout.runFolder(builder, 0))/empty" }

    /// Whether a VM can still have this key. Blocks.
    func isCurrent(on node: NodeContext) -> Bool {
        bootID == node.bootID && files == (try? Self.versions(kernel, initramfs))
    }

    /// How the template's guest is launched.
    func plan(on node: NodeContext) -> LaunchPlan {
        let directory = node.layout.runFolder(Self.builder, 0)
        let argument = keepsDevices ? BootTemplateProtocol.keepingKernelArgument : BootTemplateProtocol.kernelArgument
        let placeholders = (keptDisks ?? Array(repeating: true, count: disks)).map {
            DiskPlan(
                path: keepsDevices ? Self.emptyDisk(on: node) : tools, format: .raw, readOnly: $0, serial: "unused")
        }
        var plan = LaunchPlan(
            machine: Self.builder, name: "boot-template", instance: node.instance, runGeneration: 0,
            accelerator: accelerator, cpus: cpus, memory: memory, kernel: kernel, initramfs: initramfs,
            kernelArguments: kernelArguments + [argument], disks: placeholders,
            interfaces: Array(repeating: .unplugged, count: interfaces), runFolder: directory,
            memoryFile: node.layout.memoryFile(Self.builder, 0), consoleLog: "\(directory)/console.log",
            user: node.instance.bootTemplateUser, slots: slots)
        (plan.givesMemoryBack, plan.memoryPadding, plan.nestedVirtualization) = (hasBalloon, memoryPadding, isNested)
        plan.shareSlots = shares
        plan.tuning = tuning ?? DeviceTuning()
        plan.room = room ?? ByteCount(0)
        return plan
    }

    /// The initramfs holds the guest agent, and the daemon's binary decides the VMM's devices.
    private static func versions(_ kernel: String, _ initramfs: String) throws -> [FileVersion] {
        try [kernel, initramfs, "/proc/self/exe"].map { try FileVersion($0) }
    }
}

/// Changes when a file is written to or replaced.
struct FileVersion: Hashable, Codable, Sendable {
    let size: Int
    private let stamps: [Int]

    /// Blocks.
    init(_ path: String) throws(SystemError) {
        var facts = stat()
        try check("stat", path) { stat(path, &facts) }
        (size, stamps) = (
            facts.st_size, [Int(truncatingIfNeeded: facts.st_ino), facts.st_mtim.tv_sec, facts.st_mtim.tv_nsec]
        )
    }
}
