internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// A node's VMM drivers, and the saved memory that they can restore.
struct Drivers: Sendable {
    /// The default driver comes first.
    let all: [any VMMDriver]
    let node: NodeContext

    /// A driver by name, or the default for nil. Errors: ``ErrorCode/unsupported``.
    func named(_ name: DriverName?) throws -> any VMMDriver {
        if let driver = all.first(where: { name == nil || $0.name == name }) { return driver }
        throw CoveyError(
            .unsupported, "this daemon has no driver \(name?.rawValue ?? "available")",
            remedy: "list the drivers: covey doctor")
    }

    /// A spec with the driver for its next boot on this node, if the node is to choose.
    func selecting(for spec: MachineSpec, kernel: StoredKernel) async -> MachineSpec {
        guard spec.driverSelection?.automatic == true else { return spec }
        var obstacle: String?
        let facts = await all.first { $0.name == .firecracker }?.fingerprint()
        if facts?.available != true {
            // The rest is the remedy, which the doctor shows.
            obstacle = facts?.reason.map { String($0.prefix { $0 != ";" }) } ?? "the node has no Firecracker"
        } else if spec.accel == .auto, node.settings.accelerator == .tcg {
            obstacle = "the node's machine.accel is tcg"
        } else if kernel.boots?.contains(DriverName.firecracker.rawValue) != true {
            obstacle = "the kernel is not known to have the vsock driver that Firecracker needs"
        }
        var selected = spec
        selected.selectDriver(hostObstacle: obstacle)
        return selected
    }

    func accelerator(for machine: VirtualMachine, on driver: any VMMDriver) async throws -> Accelerator {
        try await driver.accelerator(machine.spec.accel == .auto ? node.settings.accelerator : machine.spec.accel)
    }

    /// Errors: ``ErrorCode/unsupported`` if this host cannot restore a run's memory.
    func checkRestorable(_ record: RunRecord) async throws {
        let accelerator = try await named(record.driver).accelerator(record.accelerator)
        if let obstacle = try await obstacle(toRestoring: record, under: accelerator) {
            throw CoveyError(.unsupported, obstacle)
        }
    }

    /// Why the installed VMM cannot restore a run's memory; nil if it can.
    func obstacle(toRestoring record: RunRecord, under accelerator: Accelerator) async throws -> String? {
        let facts = try await named(record.driver).fingerprint()
        let processor = try await processor(record.accelerator)
        return record.obstacle(
            driver: record.driver, version: facts.version, accelerator: accelerator, processor: processor)
    }

    /// It is read once, because the kernel asks every CPU.
    private static let processor = Guarded<String?>(nil)

    /// The processor that a guest sees; nil if it is emulated.
    func processor(_ accelerator: Accelerator) async throws -> String? {
        guard accelerator == .kvm else { return nil }
        if let known = Self.processor.use({ $0 }) { return known }
        let read = try await node.pool.run {
            let lines = try readText("/proc/cpuinfo").split(separator: "\n")
            return ["model name", "flags"].compactMap { name in
                lines.first { $0.hasPrefix(name) }?.split(separator: ":", maxSplits: 1).last.map { String($0) }
            }.joined()
        }
        Self.processor.use { $0 = read }
        return read
    }
}

extension VMMDriver {
    /// The number of hot-plug slots that a VM with this kernel gets.
    func slots(with kernel: StoredKernel) -> Int {
        let hasPCI = kernel.drivers?.contains { $0.name == "virtio_pci" && $0.presence != .missing }
        return hasPCI == true ? (self as? any PluggingVMMDriver)?.mostSlots ?? 0 : 0
    }
}
