package import CoveyModel

/// Which machine has a volume stands in both specs, and one transaction that compares both changes both.
extension Volumes {
    var machines: ResourceTable<VirtualMachine> { ResourceTable(core: core) }
    var volumes: ResourceTable<Volume> { ResourceTable(core: core) }

    /// So many volumes fit into a machine: its bus has no room for more disks.
    package static let limit = 12

    /// Gives a volume to a machine, which sees it from its next start on; idempotent.
    ///
    /// - Parameter mount: How the machine sees it; its ``VolumeMount/volumeID`` is set here.
    /// - Throws: ``ErrorCode/conflict`` where another machine has it and one of the two may write, where it is not
    ///   ready or on another node, where the machine is being deleted, has another volume there, or has it otherwise;
    ///   ``ErrorCode/exhausted`` where the machine has too many.
    package func attach(
        _ id: VolumeID, to machine: MachineID, as mount: VolumeMount
    ) async throws -> (volume: Volume, machine: VirtualMachine) {
        var wanted = mount
        wanted.volumeID = id
        return try await core.settle("attaching volume \(id)") {
            var loaded = try await machines.load(machine)
            let before = loaded.resource
            try before.checkIsNoReplica()
            let name = loaded.record.name
            loaded.record.spec.unclaimedVolumes.removeAll { $0.volumeID == id || $0.path == wanted.path }
            let isNew = try loaded.record.spec.attach(wanted, to: name, limit: Volumes.limit)
            guard isNew else { return (try await volumes.load(id).resource, loaded.resource) }
            try loaded.record.spec.checkAvailability()
            guard !loaded.record.spec.deleting else {
                throw CoveyError(
                    .conflict, "vm \(name) is being deleted", resource: ResourceReference("vm", name))
            }
            var draft = Draft()
            let volume = try await give(
                wanted, to: machine, loaded.record.spec, name: name, node: loaded.record.node, &draft)
            try await passProtection(from: before, &loaded, &draft)
            try machines.change(&loaded, &draft)
            let told = Happening(
                .volumeAttached, "volume \(volume.metadata.name) at \(wanted.path)", detail: id.description)
            try await machines.tell([told], loaded, &draft)
            let result = try await core.store.transact(draft.transaction)
            guard result.succeeded else { return nil }
            return (volume.at(result.revision), loaded.resource.at(result.revision))
        }
    }

    /// Takes a volume from a machine; from one that runs with it in a place that disks are unplugged from, its node does
    /// that later, and until then ``VolumeMount/leaving`` says so.
    ///
    /// - Throws: ``ErrorCode/notFound`` where the machine has it not; ``ErrorCode/conflict`` while a run has it otherwise.
    package func detach(
        _ id: VolumeID, from machine: MachineID, requestID: String
    ) async throws -> (volume: Volume, machine: VirtualMachine) {
        try Request.check(requestID)
        let digest = RecordCoding.digest(["detach", id.description, machine.description].map { Array($0.utf8) })
        return try await core.settle("detaching volume \(id)") {
            guard let tenant = try await volumes.owner(id) else { throw CoveyError.notFound("volume", id.description) }
            let (present, others) = try await volumes.load(tenant, id, with: [KeySpace.request(tenant, requestID)])
            var loaded = try await machines.load(machine)
            if try await volumes.firstResult(others[0], requestID: requestID, digest: digest) != nil {
                return (present.resource, loaded.resource)
            }
            try loaded.resource.checkIsNoReplica()
            let (name, volumeName) = (loaded.record.name, present.record.name)
            guard loaded.record.spec.volumes.contains(where: { $0.volumeID == id }) else {
                throw CoveyError(
                    .notFound, "volume \(volumeName) is not attached to vm \(name)",
                    remedy: "list its attachments: covey volume inspect \(volumeName)",
                    resource: ResourceReference("volume", volumeName))
            }
            var draft = Draft()
            var volume = present.resource
            if loaded.status.mayUse(id) {
                guard loaded.status.canUnplug(id) else { throw Volumes.inUse(volumeName, by: name, loaded.status) }
                loaded.record.spec.leave(id)
                try machines.change(&loaded, &draft)
            } else {
                let before = loaded.resource
                loaded.record.spec.volumes.removeAll { $0.volumeID == id }
                try await passProtection(from: before, &loaded, &draft)
                try machines.change(&loaded, &draft)
                volume = try take(present, from: machine, &draft)
                let told = Happening(.volumeDetached, "volume \(volumeName)", detail: id.description)
                try await machines.tell([told], loaded, &draft)
            }
            // A start that begins meanwhile has changed it.
            draft.expect(loaded.statusEntry)
            try volumes.add(
                Request(id: requestID, digest: digest, operation: nil), target: id, tenant: tenant, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            guard result.succeeded else { return nil }
            return (volume.at(result.revision), loaded.resource.at(result.revision))
        }
    }

    /// Adds what gives a volume to a machine. Errors: ``ErrorCode/conflict`` where it cannot have it.
    @discardableResult
    func give(
        _ mount: VolumeMount, to machine: MachineID, _ spec: MachineSpec, name: String, node: NodeID?,
        _ draft: inout Draft
    ) async throws -> Volume {
        guard let id = mount.volumeID else {
            throw CoveyError(.internalError, "volume \(mount.volume) was not resolved")
        }
        var loaded = try await volumes.load(id)
        let volume = loaded.record.name
        let resource = ResourceReference("volume", volume)
        try Volumes.refuseDeleting(volume, loaded.record.spec)
        // The VMs of a stack's copy get their volumes before those have content.
        let awaitsFork = loaded.record.spec.isForked && loaded.status.size == nil && spec.wanted == .stopped
        guard loaded.status.state == .ready || awaitsFork else {
            throw CoveyError(
                .conflict, "volume \(volume) is \(loaded.status.state.rawValue)",
                remedy: "wait until it is ready: covey volume inspect \(volume)", resource: resource)
        }
        guard loaded.status.node == node || node == nil else {
            let place = try await Nodes(core: core).name(of: loaded.status.node)
            throw CoveyError(
                .conflict, "volume \(volume) is on node \(place), but vm \(name) is on another node",
                remedy: "create the VM through the daemon of node \(place)", resource: resource)
        }
        if loaded.record.spec.attachments.contains(where: { $0.machine == machine }) {
            throw CoveyError(
                .conflict, "volume \(volume) is already attached to vm \(name)",
                remedy: "detach it first: covey volume detach \(volume) \(name)", resource: resource)
        }
        for other in loaded.record.spec.attachments where !other.readOnly || !mount.readOnly {
            // Their node runs them in one kernel, or refuses the second start.
            if spec.kernelSharing != nil, case let user = try await machines.load(other.machine).resource {
                if spec.mayShareKernel(with: user.spec) { continue }
                if user.spec.claimsAtStart {
                    throw CoveyError(
                        .conflict, "volume \(volume) is in use by vm \(other.name), whose kernel \(name) cannot share",
                        remedy: "stop \(other.name), or create it again as the same user", resource: resource)
                }
            }
            throw CoveyError(
                .conflict,
                "volume \(volume) is attached to vm \(other.name)\(other.readOnly ? ", read-only" : ""); a "
                    + "writable volume can be attached to only one VM",
                remedy: other.readOnly
                    ? "attach it read-only (\(volume):\(mount.path):ro), or copy it: covey volume snapshot "
                        + "\(volume) NEW"
                    : "detach it first (covey volume detach \(volume) \(other.name)), or copy it: covey "
                        + "volume snapshot \(volume) NEW", resource: resource)
        }
        loaded.record.spec.attachments.append(
            VolumeAttachment(machine: machine, name: name, path: mount.path, readOnly: mount.readOnly))
        loaded.record.generation += 1
        draft.expect(loaded.statusEntry)
        draft.replace(loaded.specEntry, try Volume.specFormat.encode(loaded.record, over: loaded.specEntry.value))
        return loaded.resource
    }

    /// Adds what takes a machine's volumes from it, for a machine that is gone.
    func takeAll(_ mounts: [VolumeMount], from machine: MachineID, _ draft: inout Draft) async throws {
        for id in mounts.compactMap(\.volumeID) {
            do {
                let loaded = try await volumes.load(id)
                if loaded.record.spec.attachments.contains(where: { $0.machine == machine }) {
                    _ = try take(loaded, from: machine, &draft)
                }
            } catch let error as CoveyError where error.code == .notFound {
                continue
            }
        }
    }

    /// Adds what follows from a changed list of a machine's volumes, with its events.
    /// One that its run has in a place that disks are unplugged from stays until its node has done that.
    /// Errors: ``ErrorCode/conflict`` for one that its run may be using otherwise, or that it cannot have.
    func change(
        _ old: [VolumeMount], _ loaded: inout Loaded<VirtualMachine>, _ draft: inout Draft
    ) async throws {
        let (id, name) = (loaded.record.id, loaded.record.name)
        var told: [Happening] = []
        for mount in old where !loaded.record.spec.volumes.contains(where: { $0.volumeID == mount.volumeID }) {
            guard let volume = mount.volumeID else { continue }
            if loaded.status.mayUse(volume) {
                guard loaded.status.canUnplug(volume) else {
                    throw Volumes.inUse(mount.volume, by: name, loaded.status)
                }
                // Its node unplugs it first.
                loaded.record.spec.volumes.append(mount)
                loaded.record.spec.leave(volume)
                draft.expect(loaded.statusEntry)
                continue
            }
            _ = try take(try await volumes.load(volume), from: id, &draft)
            told.append(Happening(.volumeDetached, "volume \(mount.volume)", detail: volume.description))
        }
        for mount in loaded.record.spec.volumes where !old.contains(where: { $0.volumeID == mount.volumeID }) {
            try await give(mount, to: id, loaded.record.spec, name: name, node: loaded.record.node, &draft)
            told.append(
                Happening(
                    .volumeAttached, "volume \(mount.volume) at \(mount.path)",
                    detail: mount.volumeID?.description ?? ""))
        }
        // A start that begins meanwhile has changed it.
        if !told.isEmpty { draft.expect(loaded.statusEntry) }
        try await machines.tell(told, loaded, &draft)
    }

    private static func inUse(_ volume: String, by name: String, _ status: MachineStatus) -> CoveyError {
        CoveyError(
            .conflict, "vm \(name) is \(status.phase.rawValue), and may be using volume \(volume)",
            remedy: "this disk cannot be unplugged; stop the VM first: covey vm stop \(name)",
            resource: ResourceReference("vm", name))
    }

    /// Adds a machine's new name to the volumes that it has.
    func rename(
        _ machine: MachineID, to name: String, in mounts: [VolumeMount], _ draft: inout Draft
    ) async throws {
        for id in mounts.compactMap(\.volumeID) {
            var loaded = try await volumes.load(id)
            guard let index = loaded.record.spec.attachments.firstIndex(where: { $0.machine == machine }) else {
                continue
            }
            loaded.record.spec.attachments[index].name = name
            loaded.record.generation += 1
            draft.replace(loaded.specEntry, try Volume.specFormat.encode(loaded.record, over: loaded.specEntry.value))
        }
    }

    func take(
        _ loaded: Loaded<Volume>, from machine: MachineID, _ draft: inout Draft
    ) throws -> Volume {
        var loaded = loaded
        loaded.record.spec.attachments.removeAll { $0.machine == machine }
        loaded.record.generation += 1
        draft.replace(loaded.specEntry, try Volume.specFormat.encode(loaded.record, over: loaded.specEntry.value))
        return loaded.resource
    }
}
