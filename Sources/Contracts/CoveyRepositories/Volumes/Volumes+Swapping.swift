package import CoveyModel

extension Volumes {
    /// Gives restored volumes their final names, in one transaction. A volume that has such a name gets the restored
    /// one's present name, passes on its schedule and its replication, and is returned.
    ///
    /// - Parameter replica: The VM of a service that has those volumes. It is stopped, so that its service replaces it.
    /// - Throws: ``ErrorCode/conflict`` if another VM has one of them.
    package func swapIn(_ restored: [VolumeID: String], stopping replica: MachineID?) async throws -> [Volume] {
        try await core.settle("putting restored volumes in place") { () async throws -> [Volume]? in
            var draft = Draft()
            var replaced: [Volume] = []
            for (id, name) in restored {
                var new = try await table.load(id)
                let tenant = new.record.tenant
                let spare = new.record.name
                let key = KeySpace.name(.volume, tenant, name)
                let entry = try await core.store.get(key)
                if let entry {
                    draft.replace(entry, Array("\(id)".utf8))
                } else {
                    draft.create(key, Array("\(id)".utf8))
                }
                if let holder = entry.flatMap({ VolumeID($0.text) }), holder != id {
                    var old = try await table.load(holder)
                    try old.resource.checkUnattached(but: replica)
                    try old.record.spec.checkUnprotected(name)
                    var status = new.status
                    status.inheritProtection(of: old.status)
                    try await table.replace(new, status: status, &draft)
                    new.record.labels = old.record.labels
                    old.record.labels = old.record.labels.withoutOwners
                    old.record.labels[RestoredLabel.replaced] = name
                    try rename(&old, to: spare, &draft)
                    draft.put(KeySpace.name(.volume, tenant, spare), Array("\(holder)".utf8))
                    replaced.append(old.resource)
                } else if spare != name {
                    draft.delete(KeySpace.name(.volume, tenant, spare))
                }
                try rename(&new, to: name, &draft)
            }
            if let replica, var loaded = try await ifFound({ try await machines.load(replica) }) {
                loaded.record.spec.wanted = .stopped
                try machines.change(&loaded, &draft)
            }
            return try await core.store.transact(draft.transaction).succeeded ? replaced : nil
        }
    }

    private func rename(_ loaded: inout Loaded<Volume>, to name: String, _ draft: inout Draft) throws {
        loaded.record.name = name
        loaded.record.generation += 1
        draft.replace(loaded.specEntry, try Volume.specFormat.encode(loaded.record, over: loaded.specEntry.value))
    }
}

extension Volume {
    /// Errors: ``ErrorCode/conflict`` if any other VM has it.
    package func checkUnattached(but machine: MachineID?) throws(CoveyError) {
        guard let user = spec.attachments.first(where: { $0.machine != machine }) else { return }
        let name = metadata.name
        throw CoveyError(
            .conflict, "volume \(name) is attached to vm \(user.name)",
            remedy:
                "detach it first (covey volume detach \(name) \(user.name)), or restore a backup into the VM's service with --service",
            resource: ResourceReference("volume", name))
    }
}
