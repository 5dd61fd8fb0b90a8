internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension NodeAgent {
    /// Runs `body` with a session that reaches a VM's files: its own guest's if it runs, a ``CopyGuest``'s if it is
    /// stopped. Waits while the VM starts or stops.
    func withFileSession(_ worker: MachineAccess, paths: [String], _ body: (any GuestSession) async throws -> Void)
        async throws
    {
        let changes = worker.vm.slot.changes.subscribe()
        let end = ContinuousClock.now + node.settings.readyLimit
        while true {
            try await worker.checkAwake()
            if let session = worker.lastingSession { return try await body(session) }
            let machine = try await repositories.machines.get(worker.vm.id)
            // A start waits for the guest, so the second half of a copy within one VM must not wait for the start.
            if try machine.allowsCopyGuest() || copyGuests.isActive(worker.vm.id) {
                for path in paths { try machine.checkIsOnDisk(path) }
                if try await copyGuests.withSession(of: worker.vm.id, body) { return }
            }
            try await withWorkDeadline(
                max(end - .now, .zero), "waiting for vm \(machine.metadata.name) to start or stop"
            ) {
                for await _ in changes { break }
            }
        }
    }
}

extension VirtualMachine {
    /// Whether the VM is stopped and its disk is idle. Errors: ``ErrorCode/conflict`` if waiting would not help.
    func allowsCopyGuest() throws(CoveyError) -> Bool {
        let name = metadata.name
        let resource = ResourceReference("vm", name)
        guard !spec.deleting else { throw CoveyError(.conflict, "vm \(name) is being deleted", resource: resource) }
        let isStarting = spec.wanted != .stopped && spec.hold == nil && spec.startRequest > status.observedStart
        guard status.phase == .stopped || status.phase == .failed, !isStarting else { return false }
        let needsStart = beginsAsCopy && obstacles(to: .fileCopy) == [.restore]
        guard needsStart || allows(.fileCopy) else { return false }
        guard status.suspended == nil else {
            throw CoveyError(
                .conflict, "vm \(name) is suspended, and its file systems are still mounted in its saved memory",
                remedy: "resume it, then copy: covey vm resume \(name)", resource: resource)
        }
        guard !needsStart else {
            throw CoveyError(
                .conflict, "vm \(name) has not been restored from its snapshot or fork yet",
                remedy: "finish the restore: covey vm start \(name)", resource: resource)
        }
        return true
    }

    /// Errors: ``ErrorCode/conflict`` for a path whose content exists only while the VM runs.
    fileprivate func checkIsOnDisk(_ path: String) throws(CoveyError) {
        var parts: [Substring] = []
        for part in path.split(separator: "/") where part != "." {
            if part == ".." { _ = parts.popLast() } else { parts.append(part) }
        }
        var disks = spec.volumes.map(\.path) + [spec.scratch?.path].compactMap { $0 }
        if spec.kernelSharing != nil {
            disks += spec.unclaimedVolumes.map(\.path) + spec.shares.filter(\.bind).map(\.path)
        }
        var mounts: [String] = disks + ["/dev", "/proc", "/sys"]
        mounts += spec.shares.map(\.path) + spec.unclaimedVolumes.map(\.path)
        if let runtime = spec.runtime { mounts += runtime.tmpfs.map(\.path) }
        let mount = mounts.filter { parts.starts(with: $0.split(separator: "/")) }.max { $0.count < $1.count }
        guard let mount, !disks.contains(mount) else { return }
        let share = spec.shares.first { $0.path == mount }
        throw CoveyError(
            .conflict, "vm \(metadata.name) is stopped, and \(mount) is mounted only while it runs",
            remedy: share.map { "use the host directory \($0.hostPath)" } ?? "use a path on its root disk or a volume",
            resource: ResourceReference("vm", metadata.name))
    }
}
