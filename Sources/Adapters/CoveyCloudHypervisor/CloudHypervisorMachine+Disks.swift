package import CoveyModel
internal import CoveySystem
package import CoveyVMM

extension CloudHypervisorMachine: DiskChangingVMM {
    package func grow(disk: Int, to size: ByteCount) async throws {
        try await api.resize(disk: VMConfiguration.disk(disk), to: size)
    }

    /// Its limiters cannot be changed. Errors: ``ErrorCode/unsupported``.
    package func limit(disk: Int, to limit: TrafficLimit?) async throws { throw Self.fixedLimit }

    private static var fixedLimit: CoveyError {
        CoveyError(
            .unsupported, "cloud-hypervisor cannot change the limit of a disk that is in use", remedy: "restart the VM")
    }
}

/// Disks that come and go while the machine runs. They are opened by their names, so only those that the machine's
/// user reaches can come.
extension CloudHypervisorMachine: PluggingVMM {
    /// How long a guest may take to let go of a disk.
    private static let unplugLimit = Duration.seconds(20)
    private static let pause = Duration.milliseconds(50)

    package func plug(_ disk: DiskPlan, into slot: Int, limit: TrafficLimit?) async throws {
        let place = VMConfiguration.place(slot)
        if try await has(place) { return }
        let user = try await driver.pool.run { [handle] in
            try FileFacts(LaunchPlan.ownFolder(in: parentFolder(handle.controlSocket))).user
        }
        try await driver.pool.run {
            try Reach.checkBelow(disk, by: user)
            try Reach.check(disk.path, by: user, writing: !disk.readOnly, what: "the disk")
        }
        try await api.add(VMConfiguration.Disk(disk, id: place, path: disk.path, limit: limit))
    }

    package func unplug(slot: Int) async throws {
        let place = VMConfiguration.place(slot)
        guard try await has(place) else { return }
        do {
            try await api.remove(place)
        } catch let error as CoveyError where error.code == .failure {
            // One that was asked before, or has just gone.
            guard try await has(place) else { return }
        }
        try await withWorkDeadline(Self.unplugLimit, "waiting for the guest to release the disk in slot \(slot)") {
            // Looked at and not listened for: a daemon that comes later has missed the event.
            while try await self.has(place) { try await Task.sleep(for: Self.pause) }
        }
    }

    /// Its limiters cannot be changed. Errors: ``ErrorCode/unsupported``.
    package func limit(slot: Int, to limit: TrafficLimit?) async throws { throw Self.fixedLimit }

    private func has(_ device: String) async throws -> Bool { try await api.info().devices?[device] != nil }
}
