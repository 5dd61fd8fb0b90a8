internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

extension DataItem {
    /// Describes data by its files and its note. Blocks.
    init(_ entry: NodeInventory.Entry, on node: NodeContext) throws {
        self.init(entry.kind, id: entry.id)
        if entry.kind == .snapshot { snapshot = node.notes.read(.snapshot, entry.id).snapshot?.status }
        guard entry.kind == .vm || entry.kind == .volume, let id = MachineID(entry.id) else { return }
        let note = node.notes.read(entry.kind, entry.id)
        (generation, newest) = (note.generation, note.newest)
        guard entry.kind == .vm else { return }
        let layout = node.layout
        var found = Machine()
        let marker = try MoveMarker.read(in: entry.path, at: node.clock.now())
        found.hasDisk = try listFolder(entry.path).contains { $0.hasPrefix("root") } && marker?.isComplete != false
        found.move = marker?.move
        generation = marker?.move.number ?? 0
        found.isTentative = found.move?.run != nil && note.generation < generation
        // A damaged record must not keep the rest of the node from being reported.
        if let run = try? RunRecord.read(layout.runRecord(id)) {
            found.run = run.runGeneration
            found.volumes = run.volumes ?? run.spec.volumes.filter { !$0.leaving }.compactMap(\.volumeID)
            found.shape = run.shape ?? MachineShape(run.spec, slots: 0)
        }
        if let saved = try? KeptMemory(folder: layout.suspended(id)).readRecord() {
            found.run = max(found.run, saved.runGeneration)
            if !fileExists(layout.handle(id)) { found.volumes = saved.volumes ?? saved.spec.volumeIDs }
            found.suspended = SuspendedRun(
                runGeneration: saved.runGeneration, at: node.clock.now(), size: ByteCount(saved.size ?? 0))
        }
        if case .handle(let handle) = HandleFile.read(layout.handle(id)) {
            (found.run, found.hasHandle) = (handle.runGeneration, true)
        }
        machine = found
    }
}
