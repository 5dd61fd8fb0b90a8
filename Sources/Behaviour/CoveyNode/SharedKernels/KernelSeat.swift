internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

/// Where a VM starts: in a running kernel, or in its own with room for those that will join.
struct KernelSeat: Sendable {
    /// Nil to boot one.
    var kernel: SharedKernel?
    /// Whether other VMs are expected to join it.
    var hasGroup = false
    /// What its VM gets for them, and for those that nobody knows of yet.
    var room = ByteCount(0)
    var spareCPUs = 0
    /// What it only reads, but has open for writing: its kernel has, or the volume must be seeded or its journal replayed.
    var writableVolumes: Set<VolumeID> = []
    /// What it only reads, and is served for writing because others will write to it.
    var writablePaths: Set<String> = []
    /// The volumes of which it gets a copy, each with a VM that has it open in another kernel.
    var copiedVolumes: [VolumeID: MachineID] = [:]
    /// Names a VM in another kernel with which it has files, but no locks, in common.
    var warning: String?

    /// A kernel for it alone.
    init() {}

    /// - Parameter expected: The VMs that are likely to start beside it.
    init(for own: KernelTies, expecting expected: [KernelTies], _ settings: NodeSettings) {
        let spec = own.machine.spec
        guard spec.kernelSharing != nil else { return }
        hasGroup = !expected.isEmpty
        let sizes = expected.map(\.memory.bytes).sorted(by: >).prefix(LaunchPlan.mostMembers - 1)
        // Without mounts, only a sidecar can come.
        let spare = settings.containerMemory.bytes * (own.volumes.isEmpty && own.paths.isEmpty ? 2 : 4)
        let wanted = sizes.reduce(max(spare, sizes.first ?? 0, spec.memory.bytes), +)
        let most = settings.memory.map { 2 * $0.bytes - spec.memory.bytes } ?? wanted
        // In steps, so that a similar group finds the same boot template.
        let step = ByteCount.mebibytes(512).bytes
        room = ByteCount(max(min(wanted, most) + step - 1, 0) / step * step)
        spareCPUs = max(min(expected.reduce(0) { $0 + $1.machine.spec.cpus }, (settings.cpus ?? 1) / 2 - spec.cpus), 0)
        writablePaths = Set(own.paths.keys.filter { path in expected.contains { $0.paths[path] == true } })
    }

    /// The same for a VMM that nothing can join.
    var withoutRoom: KernelSeat {
        var seat = self
        seat.room = ByteCount(0)
        seat.spareCPUs = 0
        return seat
    }

    /// The VM with the size of its VMM.
    func enlarged(_ machine: VirtualMachine) -> VirtualMachine {
        var machine = machine
        machine.spec.memory = ByteCount(machine.spec.memory.bytes + room.bytes)
        machine.spec.cpus += spareCPUs
        return machine
    }

    /// A mount as its disk is opened.
    func opening(_ mount: VolumeMount) -> VolumeMount {
        var mount = mount
        if mount.volumeID.map(writableVolumes.contains) == true { mount.readOnly = false }
        return mount
    }
}

extension GuestMember {
    /// A member with the limits of a VM.
    init(named name: String, _ spec: MachineSpec) {
        self.init(
            name: name, memory: spec.memory.withoutGuestKernel,
            milliCPUs: spec.cpuLimit.map { Int64($0.millis) } ?? Int64(spec.cpus) * 1000)
    }
}
