/// What `--driver` and the setting `machine.driver` take.
package enum DriverChoice: String, Sendable, CaseIterable {
    case qemu
    case firecracker
    case cloudHypervisor = "cloud-hypervisor"
    /// Firecracker if the node has it and the VM needs nothing that it lacks, otherwise QEMU.
    case auto

    /// Nil for ``auto``.
    package var name: DriverName? { DriverName(rawValue: rawValue) }
}

/// How a VM got a driver that its creator did not name. Property names are stored and printed keys.
package struct DriverSelection: Hashable, Codable, Sendable {
    /// Whether the node chooses.
    package var automatic: Bool
    /// Whether the choice is that of the setting `machine.driver`, which needs no permission.
    package var fromSetting: Bool
    /// Why the node chose the driver; nil until it has.
    package var reason: String?

    package init(automatic: Bool, fromSetting: Bool, reason: String? = nil) {
        self.automatic = automatic
        self.fromSetting = fromSetting
        self.reason = reason
    }
}

extension MachineSpec {
    /// Firecracker has 17 devices, of which the root disk, the tools disk, the channel and entropy take four.
    private static let firecrackerDevices = 13

    /// What its creator asked for; nil if that was left to the setting.
    package var driverChoice: DriverChoice? {
        guard let driverSelection else { return driver.flatMap { DriverChoice(rawValue: $0.rawValue) } }
        return driverSelection.fromSetting ? nil : .auto
    }

    /// Whether the node has yet to choose.
    package var awaitsDriver: Bool { driver == nil && driverSelection?.automatic == true }

    package mutating func setDriver(_ choice: DriverChoice, fromSetting: Bool = false) {
        driver = choice.name
        let isNamed = choice != .auto && !fromSetting
        driverSelection = isNamed ? nil : DriverSelection(automatic: choice == .auto, fromSetting: fromSetting)
    }

    /// Why Firecracker cannot serve this spec on any host; nil if it can.
    package var obstacleToFirecracker: String? {
        if !shares.isEmpty { return "Firecracker has no shared directories" }
        if let kernelSharing, !kernelSharing.targets.isEmpty || declaredVolumes.contains(where: { !$0.anonymous }) {
            return "other containers cannot join a Firecracker VM"
        }
        if accel == .tcg { return "Firecracker cannot emulate" }
        if replicationInterval != nil { return "Firecracker cannot replicate disks" }
        if cpus > 32 { return "Firecracker has at most 32 CPUs" }
        if declaredVolumes.count + networks.count + (scratch == nil ? 0 : 1) > Self.firecrackerDevices {
            return "Firecracker has at most \(Self.firecrackerDevices) volumes, scratch disks and networks"
        }
        return nil
    }

    /// Makes the choice of `auto` before a boot. A VM leaves Firecracker when that no longer fits, and never leaves QEMU.
    ///
    /// - Parameter hostObstacle: Why the node or the kernel rules Firecracker out.
    package mutating func selectDriver(hostObstacle: String?) {
        guard driverSelection?.automatic == true, driver != .qemu else { return }
        let obstacle = obstacleToFirecracker ?? hostObstacle
        driver = obstacle == nil ? .firecracker : .qemu
        driverSelection?.reason = obstacle ?? "the node has Firecracker and KVM, and the VM needs nothing that it lacks"
    }

    /// The driver that a node must have; nil is its first.
    package func requiredDriver(among facts: [DriverFacts]) -> DriverName? {
        let isOpen = awaitsDriver && obstacleToFirecracker == nil
        return isOpen && facts.contains { $0.driver == .firecracker && $0.available } ? .firecracker : driver
    }
}

extension DriverName {
    /// The remedy for a request that only QEMU can serve.
    package static func changeToQEMU(_ vm: String) -> String {
        "change its driver: covey vm stop \(vm) && covey vm set \(vm) --driver qemu"
    }
}
