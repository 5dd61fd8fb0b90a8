internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials

/// What a daemon needs to adopt a shared kernel. A member or a device is stored before it is added, and until it is gone.
struct KernelRecord: Codable, Sendable {
    struct Member: Hashable, Codable, Sendable {
        let machine: MachineID
        let generation: Int64
        /// See ``GuestMember/name``.
        let name: String
        var isFrozen = false
        /// What it is accounted for; nil if an older daemon has added it.
        var memory: ByteCount?

        var isFirst: Bool { name == GuestMember.first }
        var rootSerial: String { isFirst ? DiskPlan.rootSerial : name }
    }

    struct Device: Hashable, Codable, Sendable {
        enum Kind: Hashable, Codable, Sendable {
            case disk(serial: String, readOnly: Bool)
            /// The index counts the interfaces of its member.
            case interface(mac: MACAddress, index: Int)
            case share(ShareLayout.Server)
            case channels
        }

        var kind: Kind
        /// Nil for one that the first member has brought.
        var place: BridgePlace?
        /// The names of members.
        var users: Set<String>

        var serial: String? { if case .disk(let serial, _) = kind { serial } else { nil } }
        var mac: MACAddress? { if case .interface(let mac, _) = kind { mac } else { nil } }
        var server: ShareLayout.Server? { if case .share(let server) = kind { server } else { nil } }
    }

    var version = 1
    /// The VMM, with its second control socket.
    var handle: MachineHandle
    var memory: ByteCount
    /// Nil unless it was booted with room. Then the host provides only its members' memory, and read-only disks have barriers.
    var size: GuestSize?
    /// False until the keeper runs, and from the beginning of its end.
    var isOpen = false
    /// Whether the guest's memory is a template's, which no virtiofsd can map.
    var hasPrivateMemory = false
    /// Whether the first member's devices have changed, so that its VMM no longer matches its run record.
    var isAltered = false
    /// The hot-plug slots that can take a bridge, and those that have one.
    var slots: [Int]
    var bridges: [Int] = []
    /// The shared memory that former members have left, which counts against no member's limit. Nil for next to none.
    var leftover: ByteCount?
    var members: [Member]
    var devices: [Device]

    /// A kernel whose only member is the run that has booted it.
    init(_ handle: MachineHandle, run: RunRecord, mounts: RunMounts) {
        self.handle = handle
        memory = run.spec.memory
        slots = (run.shape?.freeSlots ?? []).reversed()
        size = run.room == nil ? nil : run.guestSize
        members = [
            Member(
                machine: handle.machine, generation: handle.runGeneration, name: GuestMember.first,
                memory: run.ownMemory)
        ]
        var kinds: [Device.Kind] = [.disk(serial: DiskPlan.rootSerial, readOnly: false)]
        for mount in run.spec.volumes {
            guard let id = mount.volumeID else { continue }
            let serial = mounts.serial(of: id, in: handle.machine)
            kinds.append(.disk(serial: serial, readOnly: mount.readOnly && !mounts.opensWritable(id)))
        }
        kinds += run.spec.networks.compactMap(\.mac).enumerated().map { .interface(mac: $1, index: $0) }
        kinds += mounts.shares.servers.map { .share($0) }
        devices = kinds.map { Device(kind: $0, users: [GuestMember.first]) }
    }

    /// The sum of the members' limits, each with its share of the guest's kernel, and ``leftover``.
    var usedMemory: ByteCount { ByteCount(members.compactMap(\.memory?.bytes).reduce(leftover?.bytes ?? 0, +)) }
    var freeMemory: ByteCount { ByteCount(max(memory.bytes - usedMemory.bytes, 0)) }

    func hasWritable(_ volume: VolumeID) -> Bool {
        devices.contains { $0.kind == .disk(serial: volume.serial, readOnly: false) }
    }

    /// Nil if all bridges that it can have are full.
    var freePlace: BridgePlace? {
        let taken = Set(devices.compactMap(\.place))
        return slots.flatMap { slot in BridgePlace.numbers.map { BridgePlace(slot: slot, number: $0) } }
            .first { !taken.contains($0) }
    }

    /// A member's MAC addresses, in the order of its interfaces.
    func interfaces(of name: String) -> [MACAddress] { devices.filter { $0.users.contains(name) }.compactMap(\.mac) }

    /// Blocks.
    func write(in directory: String) throws {
        try writeFileAtomically("\(directory)/kernel.json", Array(try JSONEncoder().encode(self)))
    }

    /// Nil if there is none. Blocks.
    static func read(in directory: String) throws -> KernelRecord? {
        let path = "\(directory)/kernel.json"
        guard fileExists(path) else { return nil }
        let record = try JSONDecoder().decode(KernelRecord.self, from: Data(try readFile(path)))
        guard record.version == 1 else { throw CoveyError(.unsupported, "\(path) has a newer format") }
        return record
    }
}
