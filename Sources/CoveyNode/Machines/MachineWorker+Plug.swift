internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Volumes that come and go while their machine runs. What is begun is written first: the place that a volume is to be
/// in, before it is plugged; that it is leaving, until it is unplugged. Each step can be repeated, so whoever comes after
/// a daemon that died goes on from there.
extension MachineWorker {
    /// How long a guest may take to see a disk that was plugged in, and to mount it.
    private static let plugLimit = Duration.seconds(20)

    /// Takes those volumes from the machine that are leaving and that no run may be using any more.
    func finishLeaving(_ machine: VirtualMachine) async throws {
        for mount in machine.spec.volumes where mount.leaving {
            guard let volume = mount.volumeID, !machine.status.mayUse(volume) else { continue }
            try await host.repositories.volumes.finishLeaving(volume, id, unpluggedFrom: nil)
        }
    }

    /// Whether the guest's agent may still come: of a machine that boots, or that this daemon has just taken over.
    func isComing(_ active: ActiveRun) -> Bool {
        guard active.session == nil || !active.serving, active.refused == nil else { return false }
        return host.clock.uptime() - active.begunAt < host.settings.readyLimit
    }

    /// Begins to plug or unplug the next volume beside the worker's turn, where one is to be; what comes of it is a letter.
    func changeVolumes(_ machine: VirtualMachine, _ active: ActiveRun) async throws {
        guard active.changing == nil, !active.paused, machine.status.phase == .running else { return }
        for mount in machine.spec.volumes where mount.leaving {
            guard let volume = mount.volumeID, let slot = machine.status.slot(of: volume) else { continue }
            return try await unplug(mount, from: slot, machine, active)
        }
        for mount in machine.spec.volumes where !mount.leaving {
            guard let volume = mount.volumeID, !machine.status.volumes.contains(volume),
                !active.triedVolumes.contains(volume)
            else { continue }
            if try await plug(mount, volume, machine, active) { return }
        }
    }

    /// Begins to plug a volume in. Returns whether nothing else is to be begun.
    private func plug(
        _ mount: VolumeMount, _ id: VolumeID, _ machine: VirtualMachine, _ active: ActiveRun
    ) async throws -> Bool {
        func leave(_ why: String) -> Bool {
            run?.problems["volumes.\(mount.volume)"] = why
            return false
        }
        guard let slots = machine.status.shape?.slots, let vmm = active.vmm as? any PluggingVMM else {
            return leave("it was started without places to plug disks into")
        }
        guard let slot = machine.status.slot(of: id) ?? machine.status.shape?.freeSlots.first else {
            return leave("its \(slots.count) places for disks are taken")
        }
        guard let session = pluggingSession(active) else { return leave("its guest agent takes no disks now") }
        let volume = try await volume(mount)
        // Who copies it has entered first, or sees that this machine runs.
        if host.volumeGate.isBusy(id, readOnly: mount.readOnly) {
            wake(after: .seconds(1))
            return false
        }
        let generation = active.generation
        guard try await host.repositories.volumes.beginPlugging(id, self.id, into: slot, of: generation) else {
            return false
        }
        try host.faults.reach("plug.intent")
        var change = VolumeChange(volume: id, name: mount.volume, slot: slot, result: .plugged)
        let disk: DiskPlan
        do {
            disk = try await self.disk(of: volume, mount, slot: slot)
        } catch {
            change.result = .refused(CoveyError.wrapping(error).message, isOut: true)
            mailbox.post(.volume(generation, change))
            return true
        }
        let (place, limit) = (guestMount(mount, of: volume), machine.status.shape?.diskLimit)
        let (faults, clock, mailbox, logger) = (host.faults, host.clock, mailbox, logger)
        run?.changing = Task { [change] in
            var change = change
            do {
                try await vmm.plug(disk, into: slot, limit: mount.readOnly ? nil : limit)
                try faults.reach("plug.plugged")
                try await MachineWorker.show(place, session, clock)
                try faults.reach("plug.mounted")
            } catch let fault as FaultInjected {
                change.result = .died(fault)
            } catch {
                logger.warning("a volume was not plugged in", metadata: ["error": "\(error)"])
                let problem = CoveyError.wrapping(error)
                change.result = .refused(
                    problem.message, isOut: await MachineWorker.takeBack(place, slot, vmm, session, logger))
            }
            mailbox.post(.volume(generation, change))
        }
        return true
    }

    /// Begins to unplug a volume.
    private func unplug(
        _ mount: VolumeMount, from slot: Int, _ machine: VirtualMachine, _ active: ActiveRun
    ) async throws {
        guard let id = mount.volumeID else { return }
        guard let vmm = active.vmm as? any PluggingVMM, let session = pluggingSession(active) else {
            return try await keep(id, mount.volume, "its guest agent cannot be asked to let go of it")
        }
        let place = guestMount(mount, of: try await volume(mount))
        let (generation, faults, mailbox, logger) = (active.generation, host.faults, mailbox, logger)
        run?.changing = Task {
            var change = VolumeChange(volume: id, name: mount.volume, slot: slot, result: .unplugged)
            var isReleased = false
            do {
                try await session.releaseDisk(place)
                isReleased = true
                try faults.reach("unplug.released")
                try await vmm.unplug(slot: slot)
                try faults.reach("unplug.unplugged")
            } catch let fault as FaultInjected {
                change.result = .died(fault)
            } catch {
                logger.warning("a volume was not unplugged", metadata: ["error": "\(error)"])
                change.result = .kept(CoveyError.wrapping(error).message)
                if isReleased {
                    do { try await session.mountDisk(place) } catch {
                        logger.warning("a volume was not mounted again", metadata: ["error": "\(error)"])
                    }
                }
            }
            mailbox.post(.volume(generation, change))
        }
    }

    /// The session with an agent that takes disks and lets go of them; nil without.
    private func pluggingSession(_ active: ActiveRun) -> (any GuestSession)? {
        guard let session = active.session, active.serving, session.hello.abilities.contains(.plugging) else {
            return nil
        }
        return session
    }

    /// Lets the guest put a disk where it is to be seen, once its kernel has seen it.
    private static func show(_ place: GuestMount, _ session: any GuestSession, _ clock: NodeClock) async throws {
        try await withDeadline(plugLimit, "the guest to see the disk at \(place.path)") {
            var pause = Duration.milliseconds(10)
            while true {
                do { return try await session.mountDisk(place) } catch let error as CoveyError
                    where error.code == .unavailable
                {
                    // The guest's kernel hears of the disk by an interrupt, which no message of ours announces.
                    try await clock.sleep(pause)
                    pause = min(pause * 2, .milliseconds(200))
                }
            }
        }
    }

    /// Takes out what could not be mounted. Returns whether it is out.
    private static func takeBack(
        _ place: GuestMount, _ slot: Int, _ vmm: any PluggingVMM, _ session: any GuestSession, _ logger: Logger
    ) async -> Bool {
        do {
            try await session.releaseDisk(place)
            try await vmm.unplug(slot: slot)
            return true
        } catch {
            logger.warning("a volume that could not be used stays plugged in", metadata: ["error": "\(error)"])
            return false
        }
    }

    /// A volume is in its place, or out of it, or could not be brought there.
    func volumeChanged(_ change: VolumeChange) async throws {
        run?.changing = nil
        guard let generation = run?.generation else { return }
        let (volume, slot) = (change.volume, change.slot)
        switch change.result {
        case .died(let fault): throw fault
        case .plugged:
            run?.problems["volumes.\(change.name)"] = nil
            try await host.repositories.machines.updateStatus(id) { status in
                guard status.runGeneration == generation, !status.volumes.contains(volume) else { return }
                status.volumes.append(volume)
            }
            try host.faults.reach("plug.recorded")
        case .refused(let why, let isOut):
            run?.triedVolumes.insert(volume)
            run?.problems["volumes.\(change.name)"] = why
            guard isOut else { return }
            try await host.repositories.machines.updateStatus(id) { status in
                guard status.runGeneration == generation, status.slot(of: volume) == slot else { return }
                status.shape?.setSlot(slot, to: nil)
            }
        case .unplugged:
            try await host.repositories.volumes.finishLeaving(volume, id, unpluggedFrom: generation)
            try host.faults.reach("unplug.recorded")
        case .kept(let why): try await keep(volume, change.name, why)
        }
    }

    /// A volume that was to leave stays: said first, so that who waits for it finds why.
    private func keep(_ volume: VolumeID, _ name: String, _ why: String) async throws {
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            status.conditions.set(
                Condition(
                    type: Condition.volumeKept, state: .yes, reason: "NotUnplugged",
                    message: "volume \(name) stays: \(why)", since: now))
        }
        _ = try await host.repositories.machines.updateSpec(id) { spec in
            for index in spec.volumes.indices where spec.volumes[index].volumeID == volume {
                spec.volumes[index].leaving = false
            }
        }
    }
}

/// What came of plugging or unplugging a volume of a run.
struct VolumeChange: Hashable, Sendable {
    enum Result: Hashable, Sendable {
        /// The guest has it where it is to be.
        case plugged
        /// It could not be; whether nothing of it is in the place.
        case refused(String, isOut: Bool)
        /// The VMM has it no longer.
        case unplugged
        /// It is in use, or the guest did not let go of it.
        case kept(String)
        /// The daemon is to die here.
        case died(FaultInjected)
    }

    /// The volume.
    var volume: VolumeID
    /// Its name, for messages.
    var name: String
    /// The place.
    var slot: Int
    /// What came of it.
    var result: Result
}
