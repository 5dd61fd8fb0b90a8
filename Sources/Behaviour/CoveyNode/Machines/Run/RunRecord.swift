package import CoveyModel
internal import CoveyStorage
internal import CoveySystem
package import CoveyVMM
internal import FoundationEssentials

/// What a run was begun with: whoever goes on with its memory needs the same devices.
package struct RunRecord: Hashable, Codable, Sendable {
    /// The record's format: 2 if its tuning limits address bits, so that a release that would ignore that refuses it.
    package var version = 1
    /// The run.
    package var runGeneration: Int64
    /// What was wanted of the machine then, without what only its first boot needs.
    @Boxed package var spec: MachineSpec
    /// The tools disk that the guest has mounted.
    package var tools: String
    /// The driver.
    package var driver: DriverName
    /// The VMM's version.
    package var vmmVersion: String
    /// The accelerator.
    package var accelerator: Accelerator
    /// The host's processor, where the guest sees it.
    package var processor: String?
    /// The host kernel's release during the run; nil if an older Covey started it.
    package var hostKernel: String?
    /// Whether the guest was denied nested virtualization; nil is no.
    package var hidesNesting: Bool?
    /// The volumes that the run had when its memory was kept, and what was plugged in where.
    package var volumes: [VolumeID]?
    /// The VMM's devices when its memory was saved, or else at its start; nil if release 0.2.0 or older started it.
    package var shape: MachineShape?
    /// The part of the spec's memory that is for VMs that may join; nil if it was booted without room.
    package var room: ByteCount?
    /// Nil is none.
    package var tuning: DeviceTuning?
    /// The template that its memory is shared with; nil is a memory of its own.
    package var template: TemplateID?
    /// Whether what was kept is only the machine's own to go on in, and no template; nil is no.
    package var ownsMemory: Bool?
    /// Bytes of the memory's file, where it was kept.
    package var size: Int64?
    /// SHA-256 of that file in hex, or `pages-xxh64:` and the checksum of its pages.
    package var digest: String?
    /// The host's boot in which that file was written, as long as it may not outlive it; nil where it does.
    package var boot: String?

    /// The record of a run that begins.
    package init(
        runGeneration: Int64, spec: MachineSpec, tools: String, driver: DriverName, vmmVersion: String,
        accelerator: Accelerator, processor: String?
    ) {
        self.runGeneration = runGeneration
        var recorded = spec
        recorded.files = []
        recorded.environment = [:]
        self.spec = recorded
        self.tools = tools
        self.driver = driver
        self.vmmVersion = vmmVersion
        self.accelerator = accelerator
        self.processor = processor
    }

    /// What the VM itself may use. The room of an older release's run is not recorded.
    var ownMemory: ByteCount {
        room.map { ByteCount(max(spec.memory.bytes - $0.bytes, 0)) } ?? shape?.memory ?? spec.memory
    }

    var guestSize: GuestSize {
        GuestSize(memory: spec.memory, cpus: spec.cpus, accelerator: accelerator, hasTemplate: template != nil)
    }

    /// Whether the saved memory is an image with holes, and not a stream.
    var isSparse: Bool { driver == .firecracker }

    /// What the next run has, where it goes on with what was kept.
    var devices: (volumes: [VolumeID], shape: MachineShape)? { shape.map { (volumes ?? [], $0) } }

    /// Notes what the run has of volumes now: those that it began with keep their places before those that were plugged in.
    mutating func note(_ machine: VirtualMachine) {
        volumes = machine.status.volumes
        shape = machine.status.shape
        let isPlugged = { (mount: VolumeMount) in mount.volumeID.flatMap(machine.status.slot) != nil }
        // One that was unplugged may belong to another VM by now.
        let held = machine.status.volumes + machine.spec.volumeIDs
        let isPresent = { (mount: VolumeMount) in mount.volumeID.map(held.contains) ?? true }
        spec.volumes = spec.volumes.filter { isPresent($0) && !isPlugged($0) } + machine.spec.volumes.filter(isPlugged)
        for index in spec.volumes.indices { spec.volumes[index].leaving = false }
    }

    func encoded() throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        return Array(try encoder.encode(self))
    }

    func write(to path: String, _ durability: FileDurability = .durable) throws {
        try writeFileAtomically(path, try encoded(), durability)
    }

    /// That of a VM's current or last run.
    static func read(of id: MachineID, on node: NodeContext) async throws -> RunRecord? {
        try await node.pool.run { try read(node.layout.runRecord(id)) }
    }

    /// Reads a record; nil where there is none. Errors: ``ErrorCode/corrupt``, ``ErrorCode/unsupported`` for a newer one.
    static func read(_ path: String) throws -> RunRecord? {
        guard fileExists(path) else { return nil }
        let record: RunRecord
        do {
            record = try JSONDecoder().decode(RunRecord.self, from: Data(try readFile(path, limit: 1 << 20)))
        } catch {
            throw CoveyError(.corrupt, "\(path) cannot be read: \(error)")
        }
        guard (1...2).contains(record.version) else {
            throw CoveyError(
                .unsupported,
                "\(path) has format version \(record.version), which is newer than the supported version 2")
        }
        return record
    }

    /// What keeps a VMM from going on with this run's memory; nil is nothing.
    ///
    /// - Parameters:
    ///   - version: Of the VMM that is installed.
    ///   - processor: Of this host.
    func obstacle(driver: DriverName, version: String?, accelerator: Accelerator, processor: String?) -> String? {
        guard driver == self.driver else { return "the memory was saved by the \(self.driver.rawValue) driver" }
        if let version, Self.series(version) != Self.series(vmmVersion) {
            return "the memory was saved by \(driver.rawValue) \(vmmVersion), but \(version) is installed"
        }
        guard accelerator == self.accelerator else {
            return "the memory was saved under \(self.accelerator.rawValue), but this host uses \(accelerator.rawValue)"
        }
        guard accelerator == .kvm, let here = processor, let there = self.processor, here != there else { return nil }
        return Processor(here).obstacle(toGuestOf: Processor(there))
    }

    /// The first two numbers of a version: within a series a VMM reads what an earlier one wrote.
    private static func series(_ version: String) -> Substring {
        let parts = version.split(separator: ".")
        return parts.count > 2 ? version.prefix(parts[0].count + 1 + parts[1].count) : version[...]
    }
}
