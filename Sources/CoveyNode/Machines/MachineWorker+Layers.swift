internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import Logging

/// The layers that forks and snapshots have left below the machine's disk. Merging them changes nothing for a VMM that
/// has them open, so that the machine may do meanwhile whatever it likes; it stands on the merged one from its next start.
extension MachineWorker {
    /// With more of them they are merged.
    private static let mostLayers = 8
    /// How long a merge that failed is not tried again.
    private static let mergePause = Duration.seconds(600)

    /// Lets the disk stand on no more layers than it needs, and returns how many these are; nil is none. For moments in
    /// which nobody else can be opening or copying it.
    func shortenDisk() async throws -> Int? {
        guard let disks = host.disks as? any LayeringDiskStore else { return nil }
        let path = host.layout.disk(id)
        let (before, left) = try await host.layerTurns.run(0) { () async throws -> (Int, Int) in
            let before = try await disks.layers(at: path).count
            if before == 0 { return (0, 0) }
            return (before, try await disks.shortenLayers(at: path))
        }
        if left < before { hasSpareLayers = true }
        return left == 0 ? nil : left
    }

    /// Begins to merge layers where they are too many, and removes those that nobody needs since.
    func followLayers(_ machine: VirtualMachine) async throws {
        if hasSpareLayers {
            try await host.collectLayers()
            hasSpareLayers = false
        }
        guard merging == nil, let depth = machine.status.diskLayers, depth > Self.mostLayers, !machine.spec.deleting,
            let disks = host.disks as? any LayeringDiskStore
        else { return }
        if let failed = mergeFailedAt, host.clock.uptime() - failed < Self.mergePause {
            return wakeLife(at: failed + Self.mergePause)
        }
        let path = host.layout.disk(id)
        let layers: [String]
        do { layers = try await disks.layers(at: path) } catch { return try await merged(CoveyError.wrapping(error)) }
        guard let newest = finished(layers, machine) else { return }
        try host.faults.reach("layers.begun")
        merging = Task { [host, mailbox] in
            do {
                // One at a time on this node.
                try await host.mergeTurns.run(0) { try await disks.mergeLayers(at: path, from: newest) }
                mailbox.post(.merged(nil))
            } catch is CancellationError {
            } catch {
                mailbox.post(.merged(CoveyError.wrapping(error)))
            }
        }
    }

    /// The newest of a disk's layers that nobody writes to any more; nil where there is none. A fork that was cut off
    /// or refused leaves the run that goes on with a layer of its own to write to.
    private func finished(_ layers: [String], _ machine: VirtualMachine) -> String? {
        guard run != nil || unresponsive != nil else { return layers.first }
        let generation = machine.status.runGeneration
        // What a copy began with may have the number of its own run: each machine counts them by itself.
        let origin = machine.status.beganWith.map { host.layout.layer($0, run: generation) }
        return layers.first { $0 == origin || !$0.hasSuffix("-\(generation)") }
    }

    /// The layers were merged, or could not be.
    func merged(_ problem: CoveyError?) async throws {
        merging = nil
        if let problem {
            logger.warning("layers of the disk were not merged", metadata: ["error": "\(problem)"])
            mergeFailedAt = host.clock.uptime()
            return
        }
        try host.faults.reach("layers.merged")
        guard let disks = host.disks as? any LayeringDiskStore else { return }
        let depth = try await disks.depth(at: host.layout.disk(id))
        try await host.repositories.machines.updateStatus(id) { $0.diskLayers = depth }
        // Those that the present run has left are merged once it is over.
        if depth > Self.mostLayers { mergeFailedAt = host.clock.uptime() }
    }

    /// Gives up a merge; what is half-made of it goes with the next one, or with the layer.
    func endMerging() async {
        merging?.cancel()
        await merging?.value
        merging = nil
    }
}
