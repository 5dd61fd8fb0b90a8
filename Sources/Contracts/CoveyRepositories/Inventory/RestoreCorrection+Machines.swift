internal import CoveyModel

extension RestoreCorrection {
    private var machines: Machines { Machines(core) }

    func correctMachines() async throws {
        var blocked: [MachineID] = []
        for machine in try await machines.list().items {
            do { try await correct(machine.metadata.id, keepsPorts: true) } catch let error as CoveyError
                where error.code == .conflict || error.code == .exhausted
            { blocked.append(machine.metadata.id) }
        }
        // The VM that had a port may have left since.
        for id in blocked {
            var isPlaced = false
            for keepsPorts in [true, false] where !isPlaced {
                do {
                    try await correct(id, keepsPorts: keepsPorts)
                    isPlaced = true
                } catch let error as CoveyError where error.code == .conflict || error.code == .exhausted { continue }
            }
            if !isPlaced { try await change(id) { try await markMissing($0, &$1) } }
        }
    }

    /// Binds a VM that is on one of some nodes to another, which has none of its data.
    func move(_ id: MachineID, from former: Set<NodeID>, to node: NodeID) async throws {
        try await change(id) { loaded, draft in
            var status = loaded.status
            guard let old = status.node, former.contains(old) else { return status }
            let isFree = try await PortClaims(core).claimed(loaded.record.spec.ports, on: node).isEmpty
            try await rebind(&loaded, &status, to: node, keepsPorts: isFree, "its node has left, so it is", &draft)
            return status
        }
    }

    /// A VM and its volumes move together, so a volume whose data is on another node was detached after the backup.
    /// One that the VM's last run or move had stays attached: the start then fails, and the operator decides.
    func detachDistantVolumes(from id: MachineID) async throws {
        try await change(id) { loaded, draft in
            let status = loaded.status
            guard let copy = current(of: loaded.resource), copy.node == status.node, loaded.record.spec.service == nil
            else { return status }
            let used = (copy.item.machine?.volumes ?? []) + (copy.item.machine?.move?.volumes ?? [])
            var distant: [VolumeMount] = []
            for mount in loaded.record.spec.volumes {
                guard let volumeID = mount.volumeID, !used.contains(volumeID),
                    let volume = try await ifFound({ try await Volumes(core).get(volumeID) }),
                    volume.status.state == .ready, volume.status.node != copy.node
                else { continue }
                distant.append(mount)
            }
            guard !distant.isEmpty else { return status }
            loaded.record.spec.volumes.removeAll(where: distant.contains)
            try await Volumes(core).takeAll(distant, from: id, &draft)
            let names = distant.map(\.volume).joined(separator: ", ")
            let message = "the store was restored, and these volumes are on another node: \(names)"
            try await machines.table.tell([Happening(.volumeDetached, message, detail: "restore")], loaded, &draft)
            try machines.table.change(&loaded, &draft)
            return status
        }
    }

    /// Lets a VM that waits for the former node of a volume be placed where that volume is now.
    func followVolumes(of id: MachineID) async throws {
        try await change(id) { loaded, draft in
            let spec = loaded.record.spec
            guard loaded.status.node == nil, let awaited = spec.placement?.nodeID, spec.placement?.node == nil,
                spec.shares.isEmpty
            else { return loaded.status }
            for volume in spec.volumeIDs {
                let node = try await ifFound { try await Volumes(core).get(volume) }?.status.node
                guard let node, node != awaited else { continue }
                loaded.record.spec.placement?.nodeID = nil
                try machines.table.change(&loaded, &draft)
                break
            }
            return loaded.status
        }
    }

    /// Whether the backup was taken during a move whose files its new node has yet to put in place.
    func isArriving(_ machine: VirtualMachine) -> Bool {
        guard let move = machine.status.move, newest(of: machine) == move.number else { return false }
        let id = machine.metadata.id
        if copies(.vm, id).contains(where: { $0.item.generation == move.number && $0.item.machine?.hasDisk == true }) {
            return false
        }
        guard move.hasCopy else { return machine.status.phase.isBeginning }
        return copies(.replica, id).contains { $0.node == machine.status.node }
    }

    private func newest(of machine: VirtualMachine) -> Int64 {
        copies(.vm, machine.metadata.id)
            .map { max($0.item.newest, $0.item.machine?.isTentative == true ? 0 : $0.item.generation) }
            .reduce(machine.status.move?.number ?? 0, max)
    }

    /// The copy of a VM's disk that nothing has superseded.
    private func current(of machine: VirtualMachine) -> Copy? {
        let (node, recorded, newest) = (machine.status.node, machine.status.move?.number ?? 0, newest(of: machine))
        // The source of a live migration has all the data until the target is known to have taken over.
        func rank(_ copy: Copy) -> (Int, Int64, Int) {
            let isSure = copy.item.machine?.isTentative != true || copy.node == node && copy.item.generation == recorded
            return (isSure ? 1 : 0, copy.item.generation, copy.node == node ? 1 : 0)
        }
        let all = copies(.vm, machine.metadata.id).filter { $0.item.generation >= newest }
        if let best = all.filter({ $0.item.machine?.hasDisk == true }).max(by: { rank($0) < rank($1) }) { return best }
        // A VM that has never run moves without a disk.
        guard machine.status.runGeneration == 0, newest > 0, copies(.replica, machine.metadata.id).isEmpty else {
            return nil
        }
        return all.first
    }

    private func correct(_ id: MachineID, keepsPorts: Bool) async throws {
        try await change(id) { loaded, draft in
            let machine = loaded.resource
            if isArriving(machine) { return loaded.status }
            var status = loaded.status
            if let replica = status.replica, reported.contains(replica.node),
                !copies(.replica, id).contains(where: { $0.node == replica.node })
            {
                status.replica = nil
                status.conditions.clear(.replicated)
            }
            let isKnown = machine.status.node.map(reported.contains) ?? true
            guard let copy = current(of: machine), let found = copy.item.machine,
                isKnown || copy.item.generation > machine.status.move?.number ?? 0
            else {
                let hadData = machine.status.runGeneration > 0 || newest(of: machine) > machine.status.move?.number ?? 0
                guard isKnown, hadData, machine.status.node != nil else { return status }
                return try await markMissing(loaded, &draft)
            }
            let hasMoved = copy.node != status.node || copy.item.generation != status.move?.number ?? 0
            if hasMoved {
                (status.move, status.replica, status.standby) = (found.move, nil, nil)
                for type in [ConditionType.scheduled, ConditionType.replicated, ConditionType.fenced] {
                    status.conditions.clear(type)
                }
                if let request = machine.pendingMigration {
                    let error = request.target == copy.node ? nil : CoveyError(.failure, "the store was restored")
                    status.migrated = MigrationOutcome(request, error: error)
                }
            }
            let isSuspended = found.suspended != nil && !found.hasHandle
            if hasMoved || found.run > status.runGeneration || isSuspended && !status.phase.holdsNothing {
                try await replaceRuns(of: loaded, by: copy, &status, &draft)
            }
            status.conditions.clear(.diskMissing)
            if copy.node != status.node {
                try await rebind(&loaded, &status, to: copy.node, keepsPorts: keepsPorts, "its newest data is", &draft)
            } else if machine.spec.isHighlyAvailable {
                try await warnOfUnknownNodes(loaded, &draft)
            }
            return status
        }
    }

    /// Makes the status describe the last run of the VM's directory.
    private func replaceRuns(
        of loaded: Loaded<VirtualMachine>, by copy: Copy, _ status: inout MachineStatus, _ draft: inout Draft
    ) async throws {
        guard let found = copy.item.machine else { return }
        let (id, spec) = (loaded.record.id, loaded.record.spec)
        if let old = status.node, old != copy.node { try await Moves(core: core).finishRuns(of: id, on: old, &draft) }
        // The cleanup of a finished run would take the network of the VMM that is adopted.
        let key = KeySpace.run(copy.node, id, found.run)
        for entry in try await core.store.list(KeySpace.runs(copy.node, id)).entries {
            if entry.key != key || !found.hasHandle { draft.delete(entry.key) }
            if let slot = try Run.format.decode(entry.value).incomingSlot {
                draft.delete(KeySpace.uid(copy.node, slot))
            }
        }
        status.replica?.outdated = true
        let wasDown = status.phase == .stopped || status.phase == .failed
        (status.forking, status.pid, status.suspended) = (nil, nil, found.hasHandle ? nil : found.suspended)
        // Its volumes may be gone, or belong to another VM.
        if status.suspended != nil, Set(found.volumes) != Set(spec.volumeIDs) {
            status.suspended = nil
            let message =
                "the store was restored with other volumes than its saved memory has; its next start is a boot"
            try await machines.table.tell([Happening(.stopped, message, detail: "restore")], loaded, &draft)
        }
        // Its disk has diverged from what it was to be copied from.
        status.beganWith = spec.origin?.template ?? status.beganWith
        status.copiedFrom = spec.source?.machine ?? status.copiedFrom
        if found.hasHandle {
            let run = Run(machine: id, generation: found.run, state: .running, startedAt: core.now())
            draft.put(key, try Run.format.encode(run))
            (status.phase, status.runGeneration, status.bootID) = (.unknown, found.run, nil)
            (status.lastEnd, status.lastError, status.exitCode, status.endedAt) = (nil, nil, nil, nil)
            (status.volumes, status.shape) = (found.volumes, found.shape)
            (status.observedStart, status.observedRestart) = (spec.startRequest, spec.restartRequest)
            status.startedAt = status.startedAt ?? core.now()
            return
        }
        status.runGeneration = status.suspended?.runGeneration ?? max(status.runGeneration, found.run)
        for type in [ConditionType.ready, .healthy, .guestReachable] { status.conditions.clear(type) }
        // A VM that ran at the time of the backup starts again, as after a reboot of its host.
        if !wasDown { (status.phase, status.lastEnd, status.endedAt) = (.stopped, .hostDown, core.now()) }
    }

    /// The VM is there already, so neither capacity nor placement rules are checked.
    private func rebind(
        _ loaded: inout Loaded<VirtualMachine>, _ status: inout MachineStatus, to node: NodeID, keepsPorts: Bool,
        _ cause: String, _ draft: inout Draft
    ) async throws {
        let (id, tenant, name) = (loaded.record.id, loaded.record.tenant, try await Nodes(core: core).name(of: node))
        var message = "the store was restored, and \(cause) on node \(name)"
        if let old = loaded.record.node { try await machines.unbind(loaded, from: old, &draft) }
        if !keepsPorts, !loaded.record.spec.ports.isEmpty {
            message += "; its published ports are taken there, and were removed"
            loaded.record.spec.ports = []
            status.show(loaded.record.spec)
        }
        let isPinned = loaded.record.spec.placement?.node != nil
        if isPinned { loaded.record.spec.placement?.node = name }
        loaded.record.spec.placement?.nodeID = isPinned ? node : nil
        try await PortClaims(core).change([], to: loaded.record.spec.ports, of: id, in: tenant, on: node, &draft)
        let isRunning = loaded.record.spec.wanted != .stopped
        try Reservations(core: core).put(Reservation(loaded.resource, isRunning: isRunning), on: node, &draft)
        loaded.record.uidSlot = try await machines.takeSlot(on: node, for: id, isRetry: true, &draft)
        try await Placements(core: core).assign(&loaded, to: node, &draft)
        try machines.table.wake(loaded, &draft)
        draft.delete(KeySpace.pending(id))
        (status.node, status.diskLayers) = (node, nil)
        try await machines.table.tell([Happening(.migrated, message, detail: "restore")], loaded, &draft)
    }

    private func markMissing(_ loaded: Loaded<VirtualMachine>, _ draft: inout Draft) async throws -> MachineStatus {
        var status = loaded.status
        guard let node = status.node, !status.conditions.contains(where: { $0.type == .diskMissing }) else {
            return status
        }
        let (error, now) = (CoveyError.dataMissing(.vm, loaded.record.name), core.now())
        try await Moves(core: core).finishRuns(of: loaded.record.id, on: node, &draft)
        if case let newest = newest(of: loaded.resource), newest > 0 {
            // A new move makes the node quarantine an older disk.
            status.move = MachineMove(number: newest + 1, at: now, hasCopy: false)
        }
        if let request = loaded.resource.pendingMigration { status.migrated = MigrationOutcome(request, error: error) }
        if status.phase != .deleting { status.phase = .failed }
        (status.lastEnd, status.lastError, status.endedAt) = (.startFailed, error, now)
        (status.pid, status.suspended, status.forking, status.replica) = (nil, nil, nil, nil)
        status.conditions = [
            Condition(type: .diskMissing, state: .yes, reason: "Restored", message: error.message, since: now)
        ]
        return status
    }

    private func warnOfUnknownNodes(_ loaded: Loaded<VirtualMachine>, _ draft: inout Draft) async throws {
        let unknown = try await Nodes(core: core).list().items
            .filter { $0.status.address != nil && !reported.contains($0.metadata.id) }.map(\.metadata.name)
        guard !unknown.isEmpty else { return }
        let message =
            "the store was restored without the inventory of \(unknown.joined(separator: ", ")); "
            + "if the VM has failed over there since the backup, it continues from an older disk"
        try await machines.table.tell([Happening(.failover, message, detail: "restore")], loaded, &draft)
    }
}
