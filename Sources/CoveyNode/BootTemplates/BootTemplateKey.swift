internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// What VMs must have in common to start from one boot template.
struct BootTemplateKey: Hashable, Sendable {
    /// Names the host objects of the one guest that a node boots for its templates.
    static let builder = MachineID(high: 0, low: 0)

    /// Its VMs share the secrets that the kernel made while it booted.
    let tenant: String
    let driver: DriverName
    /// How the template's guest is launched.
    let plan: LaunchPlan
    /// The initramfs holds the agent.
    private let files: [FileVersion]

    /// Nil for a VM that cannot use a template: its volumes are on PCI, or it has shared directories. Blocks.
    init?(_ own: LaunchPlan, of tenant: String, driver: DriverName, on node: NodeContext) throws {
        guard own.disks.allSatisfy({ $0.slot == nil }), own.shares.isEmpty,
            let tools = own.disks.first(where: \.readOnly)?.path
        else {
            return nil
        }
        let (id, folder) = (Self.builder, node.layout.runFolder(Self.builder, 0))
        var plan = LaunchPlan(
            machine: id, name: "boot-template", instance: own.instance, runGeneration: 0, accelerator: own.accelerator,
            cpus: own.cpus, memory: own.memory, kernel: own.kernel, initramfs: own.initramfs,
            kernelArguments: own.kernelArguments + [BootTemplateProtocol.kernelArgument],
            disks: own.disks.map { _ in DiskPlan(path: tools, format: .raw, readOnly: true, serial: "unused") },
            interfaces: own.interfaces.map { _ in .unplugged }, runFolder: folder,
            memoryFile: node.layout.memoryFile(id, 0), consoleLog: "\(folder)/console.log",
            user: node.instance.bootTemplateUser, slots: own.slots)
        (plan.givesMemoryBack, plan.memoryPadding) = (own.givesMemoryBack, own.memoryPadding)
        plan.nestedVirtualization = own.nestedVirtualization
        (self.tenant, self.driver, self.plan) = (tenant, driver, plan)
        files = try [own.kernel, own.initramfs].map { try FileVersion($0) }
    }
}

/// Changes when a file is written to or replaced.
struct FileVersion: Hashable, Sendable {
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
