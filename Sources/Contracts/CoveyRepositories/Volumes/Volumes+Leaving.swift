package import CoveyModel

/// Volumes that come to machines that run, and are taken from them.
extension Volumes {
    /// Notes the place that a volume of a machine is about to be plugged into; from then on nobody else gets it.
    /// Returns false where the machine has it no longer, or the run has no such place free: nothing is to be plugged.
    package func beginPlugging(
        _ id: VolumeID, _ machine: MachineID, into slot: Int, of generation: Int64
    ) async throws -> Bool {
        try await core.settle("plugging volume \(id) into a VM") { () async throws -> Bool? in
            let loaded = try await machines.load(machine)
            var status = loaded.status
            guard loaded.record.spec.volumes.contains(where: { $0.volumeID == id && !$0.leaving }),
                status.runGeneration == generation, status.phase == .running
            else { return false }
            if let taken = status.slot(of: id) { return taken == slot }
            guard status.shape?.freeSlots.contains(slot) == true else { return false }
            status.shape?.setSlot(slot, to: id)
            var draft = Draft()
            // Who takes it away meanwhile has not seen that the run may use it.
            draft.expect(loaded.specEntry)
            draft.replace(
                loaded.statusEntry, try VirtualMachine.statusFormat.encode(status, over: loaded.statusEntry.value))
            return try await core.store.transact(draft.transaction).succeeded ? true : nil
        }
    }

    /// Takes a volume that is leaving from its machine, once no VMM has it any more: with the place that it was in, in
    /// one transaction. One that is not leaving any more changes nothing.
    ///
    /// - Parameter generation: The run that it was unplugged from; nil where the machine has none that may use it.
    package func finishLeaving(_ id: VolumeID, _ machine: MachineID, unpluggedFrom generation: Int64?) async throws {
        try await release(id, from: machine) { mount, status in
            mount.leaving && (!status.mayUse(id) || status.runGeneration == generation)
        }
    }

    /// Takes a volume from a VM whose node is lost, and so cannot unplug it.
    func detachWithoutNode(_ id: VolumeID, from machine: MachineID) async throws {
        try await release(id, from: machine) { _, _ in true }
    }

    private func release(
        _ id: VolumeID, from machine: MachineID, if isDue: (VolumeMount, MachineStatus) -> Bool
    ) async throws {
        _ = try await core.settle("detaching volume \(id)") { () async throws -> Bool? in
            var loaded = try await machines.load(machine)
            guard let mount = loaded.record.spec.volumes.first(where: { $0.volumeID == id }),
                isDue(mount, loaded.status)
            else { return true }
            var status = loaded.status
            if let slot = status.slot(of: id) { status.shape?.setSlot(slot, to: nil) }
            status.volumes.removeAll { $0 == id }
            var draft = Draft()
            let before = loaded.resource
            loaded.record.spec.volumes.removeAll { $0.volumeID == id }
            try await passProtection(from: before, to: loaded.resource, &draft)
            try machines.change(&loaded, &draft)
            draft.replace(
                loaded.statusEntry, try VirtualMachine.statusFormat.encode(status, over: loaded.statusEntry.value))
            do {
                _ = try take(try await volumes.load(id), from: machine, &draft)
            } catch let error as CoveyError where error.code == .notFound {
                // It was removed by hand; the machine is to be rid of it all the same.
            }
            let told = Happening(.volumeDetached, "volume \(mount.volume)", detail: id.description)
            try await machines.tell([told], loaded, &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? true : nil
        }
    }
}
