internal import CoveyGuestProtocol
internal import CoveyModel

/// Where a VM starts: in a running kernel, or in its own with room for those that will join.
struct KernelSeat: Sendable {
    /// Nil to boot one.
    var kernel: SharedKernel?
    /// Whether other VMs are tied to it.
    var hasGroup = false
    /// What its VM gets for them.
    var spareMemory = ByteCount(0)
    var spareCPUs = 0
    /// What it only reads, and opens for writing because they write to it.
    var writableVolumes: Set<VolumeID> = []
    var writablePaths: Set<String> = []
    /// Names a VM in another kernel that writes to one of its shares.
    var warning: String?

    /// A kernel for it alone.
    init() {}

    /// - Parameters:
    ///   - memory: The most that the whole VM should have.
    ///   - cpus: The same for CPUs.
    init(for own: KernelTies, in group: [KernelTies], memory: ByteCount, cpus: Int) {
        guard !group.isEmpty else { return }
        hasGroup = true
        let spec = own.machine.spec
        let sizes = group.map(\.machine.spec.memory.bytes)
        // One more, such as that of `compose run`, may come later.
        let wanted = sizes.reduce(max(sizes.max() ?? 0, spec.memory.bytes), +)
        spareMemory = .mebibytes(max(min(wanted, memory.bytes - spec.memory.bytes), 0) >> 20)
        spareCPUs = max(min(group.reduce(0) { $0 + $1.machine.spec.cpus }, cpus - spec.cpus), 0)
        writableVolumes = Set(
            own.volumes.filter { id, writes in !writes && group.contains { $0.volumes[id] == true } }.keys)
        writablePaths = Set(own.paths.keys.filter { path in group.contains { $0.paths[path] == true } })
    }

    /// The VM with the size of its VMM.
    func enlarged(_ machine: VirtualMachine) -> VirtualMachine {
        guard kernel == nil else { return machine }
        var machine = machine
        machine.spec.memory = ByteCount(machine.spec.memory.bytes + spareMemory.bytes)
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
