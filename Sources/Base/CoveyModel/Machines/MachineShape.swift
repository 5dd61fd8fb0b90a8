/// What a run has of what its VMM is started with: a spec that says otherwise waits for the next start.
package struct MachineShape: Hashable, Codable, Sendable {
    /// Virtual CPUs.
    package var cpus: Int
    /// Memory.
    package var memory: ByteCount
    /// Size of the root disk; nil is the image's.
    package var disk: ByteCount?
    /// What each disk may read and write in a second; nil is without bound.
    package var diskLimit: TrafficLimit?
    /// Tells the environment of its programs from another one; values may be secret and are not kept twice.
    package var environment: String
    /// What the places hold that disks are plugged into while it runs, by their numbers: a volume's id, or nothing.
    /// Nil is a run without such places, as an older program started them.
    package var slots: [String]?
    /// Whether its guest has a device by which it gives back memory that it does not use; older programs started none.
    @FalseWhenAbsent package var givesMemoryBack: Bool = false
    /// Whether it has ``memoryPadding(under:)``; older programs added none.
    @FalseWhenAbsent package var padsMemory: Bool = false

    /// What a run has that begins with a spec.
    package init(_ spec: MachineSpec) {
        cpus = spec.cpus
        memory = spec.memory
        disk = spec.disk
        diskLimit = spec.diskLimit
        environment = MachineShape.digest(spec.environment)
    }

    /// Puts the parts together.
    package init(
        cpus: Int, memory: ByteCount, disk: ByteCount?, diskLimit: TrafficLimit?, environment: String,
        slots: [String]? = nil
    ) {
        self.cpus = cpus
        self.memory = memory
        self.disk = disk
        self.diskLimit = diskLimit
        self.environment = environment
        self.slots = slots
    }

    /// What the VMM gets in addition to ``memory``.
    ///
    /// If an emulated guest's memory is a multiple of 256 KiB, QEMU 7.2 misses some of its writes in a live migration.
    package func memoryPadding(under accelerator: Accelerator) -> ByteCount {
        ByteCount(padsMemory && accelerator == .tcg ? 8192 : 0)
    }

    /// FNV-1a over sorted names and values: 16 hex digits.
    package static func digest(_ environment: [String: String]) -> String {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for (name, value) in environment.sorted(by: { $0.key < $1.key }) {
            for byte in Array(name.utf8) + [0] + Array(value.utf8) + [0] {
                hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3
            }
        }
        let digits = String(hash, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}

extension VirtualMachine {
    /// What its run lacks of what is wanted, by the fields' names; empty where nothing runs, or all is as wanted.
    package var awaitingRestart: [String] {
        guard let shape = status.shape else { return [] }
        switch status.phase {
        case .running, .paused: break
        case .pending, .scheduled, .preparing, .starting, .stopping, .stopped, .failed, .deleting, .unknown: return []
        }
        let wanted = MachineShape(spec)
        var fields: [String] = []
        if spec.nextKernel != nil { fields.append("kernel") }
        if shape.cpus != wanted.cpus { fields.append("cpus") }
        if shape.memory != wanted.memory { fields.append("memory") }
        if shape.disk != wanted.disk { fields.append("disk") }
        if shape.diskLimit != wanted.diskLimit { fields.append("diskLimit") }
        if ![wanted.environment, HiddenValue.text].contains(shape.environment) { fields.append("environment") }
        for mount in spec.volumes where !mount.leaving && !(mount.volumeID.map(status.volumes.contains) ?? false) {
            fields.append("volumes.\(mount.volume)")
        }
        return fields
    }
}

extension MachineStatus {
    /// Whether a VMM of the machine may have a volume open, or be about to.
    package func mayUse(_ id: VolumeID) -> Bool {
        switch phase {
        case .pending: false
        case .stopped, .failed: suspended != nil && (volumes.contains(id) || slot(of: id) != nil)
        case .running, .paused: volumes.contains(id) || slot(of: id) != nil
        case .scheduled, .preparing, .starting, .stopping, .deleting, .unknown: true
        }
    }
}
