internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// The trash cannot keep the data of a removal that may not delete it.
struct TrashRefusal: Error {
    let error: CoveyError
}

/// Describes data for the ``Trash``, and says what has become of it. Every message about the trash is written here.
struct TrashIntake: Sendable {
    let losses: LossReports
    private let node: NodeID
    private let trash: Trash
    private let notes: DataNotes
    private let clock: NodeClock
    private let pool: BlockingPool

    init(_ host: MachineHost, trash: Trash, notes: DataNotes) {
        node = host.node
        self.trash = trash
        self.notes = notes
        losses = LossReports(host) { trash.additions.continuation.yield() }
        clock = host.clock
        pool = host.pool
    }

    /// Why the trash could not keep all of some data, for people; nil if it could.
    func obstacle(to demand: TrashDemand) async throws -> String? {
        var note = DataNote()
        note.tenant = demand.tenant
        return try await pool.run { [record = record("", note)] in
            let candidates =
                try demand.machines.compactMap { try trash.candidate(rootDiskOf: $0, record) }
                + demand.volumes.compactMap { try trash.candidate(volume: $0, record) }
                + demand.snapshots.compactMap { try trash.candidate(snapshot: $0.template, record) }
            return try trash.obstacle(to: candidates, written: demand.written)
        }
    }

    /// A VM's deletion cannot be taken back, so whoever requests it asks ``obstacle(to:)`` first.
    func keep(_ machine: VirtualMachine) async throws -> String? {
        let reason = DeletionReason(stored: machine.spec.deletionReason)
        let text = reason == .replaced ? "it was replaced, or its service was scaled down" : reason.text
        return try await keep(try await pool.run { try rootDisk(of: machine, because: text) })
    }

    func keep(_ volume: Volume, because reason: DeletionReason) async throws -> String? {
        var note = DataNote()
        note.name(after: volume.metadata)
        note.name = volume.formerName
        note.labels?[RestoredLabel.replaced] = nil
        note.format = volume.spec.format
        note.status = volume.status
        var record = record(reason.text, note)
        record.stack = volume.spec.removal?.stack
        let candidate = try await pool.run { [record] in try trash.candidate(volume: volume.metadata.id, record) }
        return try await keep(candidate, volume.spec.removal?.disposal ?? .keep, because: reason)
    }

    func keep(_ snapshot: Snapshot) async throws -> String? {
        var note = DataNote()
        note.name(after: snapshot.metadata)
        note.snapshot = snapshot
        let reason: DeletionReason = snapshot.spec.expired ? .expired : .requested
        var record = record(reason.text, note)
        record.redundant = snapshot.metadata.labels[Snapshot.replicaLabel] != nil
        let candidate = try await pool.run { [record] in
            try trash.candidate(snapshot: snapshot.metadata.id.template, record)
        }
        return try await keep(candidate, snapshot.spec.removal?.disposal ?? .keep, because: reason)
    }

    /// Keeps the disks that a revert is about to replace. Returns their entries' directories.
    /// Errors: ``ErrorCode/exhausted`` if it cannot, and the revert may not discard them.
    func keep(_ machine: VirtualMachine, volumes: [VolumeID], because reason: String) async throws -> [String] {
        let candidates = try await pool.run {
            try volumes.compactMap { try volume($0, of: machine, because: reason) }
                + [machine.isScratch ? nil : rootDisk(of: machine, because: reason)].compactMap(\.self)
        }
        if machine.spec.origin?.disposal == .keep,
            let obstacle = try await pool.run({ try trash.obstacle(to: candidates) })
        {
            let what: String = "the disks of vm \(machine.metadata.name)"
            throw CoveyError.trashCannotKeep(what, because: obstacle, or: "add --discard")
        }
        for candidate in candidates { _ = try await keep(candidate) }
        return candidates.map(\.path)
    }

    /// Keeps data that lives on elsewhere.
    func keep(copy item: DeletionGate.Item, because reason: String) async throws {
        let candidates = try await pool.run { () -> [TrashCandidate?] in
            switch item {
            case .machine(_, let machine): return [try machine.flatMap { try rootDisk(of: $0, because: reason) }]
            case .volume(let id, let machine): return [try volume(id, of: machine, because: reason)]
            case .snapshot(let id):
                return [try trash.candidate(snapshot: id, record(reason, notes.read(.snapshot, "\(id)")))]
            case .copy(let copy, let note): return try trash.candidates(copy, record(reason, note))
            // They are working files, or can be had again from the resource's owner.
            case .disk, .layer, .image, .kernel, .images, .kernels, .directory: return []
            }
        }
        for case var candidate? in candidates {
            candidate.record.redundant = true
            _ = try await keep(candidate)
        }
    }

    /// Returns what has become of the data; nil if there is none. Errors: ``TrashRefusal``.
    private func keep(
        _ candidate: TrashCandidate?, _ disposal: Disposal = .keepIfPossible, because reason: DeletionReason? = nil
    ) async throws -> String? {
        guard let candidate else { return nil }
        let note = candidate.record.note
        let name = "\(candidate.kind.rawValue) \(note.name ?? "\(candidate.subject)")"
        let what = reason == .replaced ? "the former \(name)" : name
        guard trash.isOn else { return "\(what) is deleted for good, since trash.hours is 0" }
        // Nobody watches a timer, so it does not push out what a user may be about to restore.
        let obstacle = try await pool.run { try trash.add(candidate, sparesVolumes: reason == .expired) }
        guard let obstacle else {
            let command = "covey trash restore \(TrashEntry.id(at: candidate.path))"
            return "\(what) is in the trash; to get it back: \(command)\(reason == .replaced ? " --replace" : "")"
        }
        if disposal == .keep { throw TrashRefusal(error: .trashCannotKeep(what, because: obstacle, or: "add --purge")) }
        let loss = "deleted for good, since the trash cannot keep it: \(obstacle)"
        try await losses.report("it is \(loss)", candidate.kind, candidate.subject, note, at: candidate.path)
        return "\(what) is \(loss)"
    }

    private func record(_ reason: String, _ note: DataNote) -> TrashEntry.Record {
        TrashEntry.Record(reason: reason, at: clock.now(), note: note)
    }

    /// Blocks.
    private func rootDisk(of machine: VirtualMachine, because reason: String) throws -> TrashCandidate? {
        var note = notes.read(.vm, "\(machine.metadata.id)")
        note.describe(machine, on: node)
        // A stack compares its file with these when the VM returns.
        note.machine?.files = machine.spec.files
        note.machine?.placement = machine.spec.placement
        var record = record(reason, note)
        record.redundant = machine.spec.role == .serviceReplica
        return try trash.candidate(rootDiskOf: machine.metadata.id, record)
    }

    /// Blocks.
    private func volume(_ id: VolumeID, of machine: VirtualMachine?, because reason: String) throws -> TrashCandidate? {
        var note = notes.read(.volume, "\(id)")
        note.name = note.name ?? machine?.spec.volumes.first { $0.volumeID == id }?.volume
        note.tenant = note.tenant ?? machine?.metadata.tenant
        return try trash.candidate(volume: id, record(reason, note))
    }
}

extension DeletionReason {
    fileprivate var text: String {
        switch self {
        case .requested, .purged: "a user has removed it"
        case .finished: "its VM has finished"
        case .expired: "its time to live or its retention ended"
        case .replaced: "another volume was restored in its place"
        case .failedCreation: "its creation has failed"
        }
    }
}
