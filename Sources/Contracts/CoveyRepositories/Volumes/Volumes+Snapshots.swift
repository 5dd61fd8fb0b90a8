package import CoveyModel

/// The volumes that are restored from VM snapshots.
extension Volumes {
    /// The volumes that reverting a VM overwrites, in the order of the snapshot's.
    /// Errors: ``ErrorCode/conflict`` unless the VM is still the writer of each, at the same path.
    package func revertible(to snapshot: Snapshot, of machine: VirtualMachine) async throws -> [Volume] {
        let name = machine.metadata.name
        var found: [Volume] = []
        for copy in snapshot.status.volumes {
            func refusal(_ reason: String, _ remedy: String = "") -> CoveyError {
                CoveyError(
                    .conflict, "cannot revert vm \(name): volume \(copy.name) \(reason)",
                    remedy: "\(remedy)restore to a new VM: covey snapshot restore \(snapshot.metadata.name) --as NAME",
                    resource: ResourceReference("volume", copy.name))
            }
            guard let volume = try await ifFound({ try await get(copy.id) }), !volume.spec.deleting,
                volume.metadata.tenant == machine.metadata.tenant
            else { throw refusal("no longer exists") }
            let attach = "covey volume attach \(volume.metadata.name) \(name):\(copy.path)"
            if let other = volume.spec.attachments.first(where: { $0.machine != machine.metadata.id }) {
                throw refusal(
                    "is now attached to vm \(other.name)",
                    "move it back (covey volume detach \(volume.metadata.name) \(other.name) && \(attach)), or ")
            }
            guard machine.spec.writableVolumes.contains(where: { $0.volumeID == copy.id && $0.path == copy.path }),
                volume.spec.attachments.contains(where: { !$0.readOnly })
            else { throw refusal("is no longer attached read-write at \(copy.path)", "attach it (\(attach)), or ") }
            found.append(volume)
        }
        return found
    }

    /// Gives a VM that starts from a snapshot an anonymous volume for one of the snapshot's, in one transaction.
    ///
    /// The volume is ``ArtifactState/building`` until the VM's node has filled it. A repeat returns the same volume.
    ///
    /// - Throws: ``ErrorCode/exhausted`` by the quota; ``ErrorCode/conflict`` if the VM has another disk at the path.
    package func add(_ copy: SnapshotVolume, of snapshot: SnapshotID, to machine: MachineID) async throws -> Volume {
        let id = core.ids.next(Volume.self)
        return try await core.settle("restoring volume \(copy.name)") {
            var loaded = try await machines.load(machine)
            if let present = loaded.record.spec.volumes.first(where: { $0.path == copy.path })?.volumeID,
                case let volume = try await get(present), volume.spec.snapshot == snapshot
            {
                return volume
            }
            let owner = loaded.record.name
            let metadata = Metadata(
                id: id, name: "\(owner.prefix(63))-\(id.tail(12))", tenant: loaded.record.tenant,
                labels: [Volume.anonymousLabel: ""], createdAt: core.now())
            var mount = VolumeMount(volume: metadata.name, volumeID: id, path: copy.path)
            mount.anonymous = true
            try loaded.record.spec.attach(mount, to: owner, limit: Volumes.limit)
            var spec = VolumeSpec(size: copy.size, format: copy.format)
            spec.snapshot = snapshot
            spec.attachments = [VolumeAttachment(machine: machine, name: owner, path: copy.path, readOnly: false)]
            let volume = Volume(
                metadata: metadata, spec: spec, status: VolumeStatus(state: .building, node: loaded.record.node))
            var draft = Draft()
            draft.create(KeySpace.name(Volume.kind, metadata.tenant, metadata.name), Array(id.description.utf8))
            try volumes.add(volume, node: nil, uidSlot: nil, to: &draft)
            try machines.change(&loaded, &draft)
            let event = Happening(.volumeAttached, "volume \(metadata.name) at \(copy.path)", detail: id.description)
            try await machines.tell([event], loaded, &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? volume.at(result.revision) : nil
        }
    }
}
