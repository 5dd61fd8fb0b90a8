internal import CoveyGuestProtocol
internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// What is changed of a machine that runs: done at once where its driver can, and said where it waits for the next start.
extension MachineWorker {
    /// The root disk's place in a plan, and its name in the guest.
    private static let root = (place: 0, serial: "covey-root")
    /// How long a guest may take to see that a disk has grown, and to let its file system grow.
    private static let growthLimit = Duration.seconds(20)

    /// Brings the run closer to what is wanted, and says what it lacks. Idempotent.
    func followSpec(_ machine: VirtualMachine) async throws {
        guard let active = run, !active.isGoingDown, machine.status.shape != nil else { return }
        switch machine.status.phase {
        case .running, .paused: break
        case .pending, .scheduled, .preparing, .starting, .stopping, .stopped, .failed, .deleting, .unknown: return
        }
        let isSaid = machine.status.conditions.contains { $0.type == "RestartNeeded" }
        let isLeaving = machine.spec.volumes.contains(where: \.leaving)
        guard
            isSaid || isLeaving || machine.status.observedGeneration < machine.metadata.generation
                || !machine.awaitingRestart.isEmpty
        else { return }
        if let vmm = active.vmm as? any DiskChangingVMM, !active.paused {
            // A guest that still boots is waited for: its worker looks again when it is ready, or overdue.
            if isExpected(active), machine.awaitingRestart.contains("disk") { return }
            changeDisks(machine, vmm, active)
        }
        if machine.mayChangeVolumes {
            // So that what is said of them is what the guest made of them.
            if isComing(active), machine.status.shape?.slots != nil { return }
            try await changeVolumes(machine, active)
        }
        // What is being done comes back as a letter.
        guard run?.changing == nil else { return }
        let name = machine.metadata.name
        let problems = run?.problems ?? [:]
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            var seen = machine
            seen.status = status
            status.observedGeneration = max(status.observedGeneration, machine.metadata.generation)
            let fields = seen.awaitingRestart
            guard !fields.isEmpty else { return status.conditions.clear("RestartNeeded") }
            let whys = fields.compactMap { problems[$0] }.map { " (\($0))" }.joined()
            status.conditions.set(
                Condition(
                    type: "RestartNeeded", state: .yes, reason: "SpecChanged",
                    message: "\(fields.joined(separator: ", ")) \(fields.count == 1 ? "waits" : "wait") for the next "
                        + "start\(whys): covey vm restart \(name)", since: now))
        }
    }

    /// Whether the guest's agent has not answered yet, and is not overdue.
    private func isExpected(_ active: ActiveRun) -> Bool {
        guard active.session == nil || !active.serving, active.refused == nil, let resumed = active.resumedAt else {
            return false
        }
        return host.clock.uptime() - resumed < host.settings.readyLimit
    }

    /// Begins to change the disks beside the worker's turn, where they are to be changed and it was not tried before.
    private func changeDisks(_ machine: VirtualMachine, _ vmm: any DiskChangingVMM, _ active: ActiveRun) {
        let wanted = MachineShape(machine.spec)
        guard active.changing == nil, let shape = machine.status.shape, wanted != active.tried else { return }
        let grows = shape.disk != wanted.disk
        guard grows || shape.diskLimit != wanted.diskLimit else { return }
        // Before the agent is there, only the boot could let a file system grow.
        let session = active.session
        if grows && (session == nil || !active.serving) { return }
        run?.tried = wanted
        let (places, slots) = machine.limitedDisks
        let (generation, mailbox, logger, clock) = (active.generation, mailbox, logger, host.clock)
        run?.changing = Task {
            var change = DiskChange()
            if grows, let size = wanted.disk, let session {
                do {
                    // A disk of the default size can be larger than the spec asks, and the VMM would truncate it.
                    let present = try await self.host.rootDiskSize(machine) ?? size
                    try await MachineWorker.grow(vmm, session, to: max(size, present), clock)
                    change.disk = size
                } catch {
                    logger.warning("the disk was not grown", metadata: ["error": "\(error)"])
                    change.problems["disk"] = CoveyError.wrapping(error).message
                }
            }
            if shape.diskLimit != wanted.diskLimit {
                do {
                    for place in places { try await vmm.limit(disk: place, to: wanted.diskLimit) }
                    for slot in slots { try await (vmm as? any PluggingVMM)?.limit(slot: slot, to: wanted.diskLimit) }
                    change.limit = .some(wanted.diskLimit)
                } catch {
                    logger.warning("disks were not limited", metadata: ["error": "\(error)"])
                    change.problems["diskLimit"] = CoveyError.wrapping(error).message
                }
            }
            mailbox.post(.changed(generation, change))
        }
    }

    /// Lets the disk and then its file system grow.
    private static func grow(
        _ vmm: any DiskChangingVMM, _ session: any GuestSession, to size: ByteCount, _ clock: NodeClock
    ) async throws {
        guard session.hello.abilities.contains(.growth) else {
            throw CoveyError(.unsupported, "the guest agent is too old to let its file system grow")
        }
        let whole = ByteCount((size.bytes + 511) / 512 * 512)
        try await vmm.grow(disk: root.place, to: whole)
        try await withDeadline(growthLimit, "the growth of the file system") {
            var pause = Duration.milliseconds(10)
            while true {
                do { return try await session.growDisk(root.serial, to: whole) } catch let error as CoveyError
                    where error.code == .unavailable
                {
                    // The guest's kernel hears of the size by an interrupt, which no message of ours announces.
                    try await clock.sleep(pause)
                    pause = min(pause * 2, .milliseconds(500))
                }
            }
        }
    }

    /// What was to be done to the disks is done, or was not possible.
    func changed(_ change: DiskChange) async throws {
        run?.changing = nil
        let others = run?.problems.filter { $0.key.hasPrefix("volumes.") } ?? [:]
        run?.problems = change.problems.merging(others) { $1 }
        guard change.disk != nil || change.limit != nil else { return }
        try await host.repositories.machines.updateStatus(id) { status in
            if let disk = change.disk { status.shape?.disk = disk }
            if let limit = change.limit { status.shape?.diskLimit = limit }
        }
    }
}

/// What came of changing the disks of a run.
struct DiskChange: Hashable, Sendable {
    /// The size that the root disk has now; nil where it was not changed.
    var disk: ByteCount?
    /// The limit that they have now; nil where it was not changed.
    var limit: TrafficLimit??
    /// What could not be done, by field.
    var problems: [String: String] = [:]
}

extension VirtualMachine {
    /// Whether there are volumes to be plugged or unplugged.
    fileprivate var mayChangeVolumes: Bool {
        spec.volumes.contains { mount in
            mount.leaving || !(mount.volumeID.map(status.volumes.contains) ?? true)
        }
    }

    /// The disks that its limit is for, those that it may write to: by their places in the order of a start's plan, and by
    /// the places that they are plugged into.
    fileprivate var limitedDisks: (places: [Int], slots: [Int]) {
        // The tools disk is the second.
        var (places, next) = ([0], 2)
        var slots: [Int] = []
        if spec.scratch != nil {
            places.append(next)
            next += 1
        }
        for id in status.volumes {
            let isWritable = spec.volumes.contains { $0.volumeID == id && !$0.readOnly }
            if let slot = status.slot(of: id) {
                if isWritable { slots.append(slot) }
            } else {
                if isWritable { places.append(next) }
                next += 1
            }
        }
        return (places, slots)
    }
}

extension MachineHost {
    fileprivate func rootDiskSize(_ machine: VirtualMachine) async throws -> ByteCount? {
        guard let image = machine.spec.imageID else { return nil }
        return try await disks.capacity(at: layout.disk(machine.metadata.id), over: try await images.image(image))
    }
}
