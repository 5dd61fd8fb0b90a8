internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Creates, copies, grows and removes volumes, several at a time.
///
/// The record drives the work, so the next daemon resumes it. A completed volume is removed only if its record says so.
final class VolumeController: Sendable {
    private let node: NodeContext
    private let disk: DiskMonitor
    private let records: Volumes
    private let operations: Operations
    private let transfer: VolumeTransfer
    private let library: any VolumeLibrary
    private let paused: PausedSources
    private let replicas: VolumeCopies
    private let progress: ProgressBoard
    private let loop: ControllerLoop<Volume>
    private let creations = Mutex<[VolumeID: Task<StoredVolume, any Error>]>([:])

    init(
        _ node: NodeContext, records: Volumes, operations: Operations, transfer: VolumeTransfer,
        library: any VolumeLibrary, paused: PausedSources, replicas: VolumeCopies, progress: ProgressBoard,
        disk: DiskMonitor
    ) {
        self.node = node
        self.disk = disk
        self.records = records
        self.operations = operations
        self.transfer = transfer
        self.library = library
        self.paused = paused
        self.replicas = replicas
        self.progress = progress
        loop = ControllerLoop(node, isConcurrent: true)
    }

    /// Runs until it is cancelled. `changed` is called whenever the creation of a volume has ended.
    func run(_ changed: @escaping @Sendable () -> Void) async throws {
        for name in try await library.sweep() {
            node.logger.info("incomplete volume removed", metadata: ["name": "\(name)"])
        }
        let listing = try await node.overOutages { try await records.list() }
        for record in listing.setAside { node.logger.error("record quarantined", metadata: ["key": "\(record.key)"]) }
        for volume in listing.items where volume.status.node == node.id { loop.enqueue(volume.metadata.id) }
        // Every later request has an operation, so the volumes of other nodes need not be watched.
        try await loop.run { id in
            try await self.reconcile(id, changed)
            return nil
        }
        try Task.checkCancellation()
    }

    /// Handles a new or cancelled operation.
    func deliver(_ operation: Operation) {
        guard let id = VolumeID(operation.spec.targetID) else { return }
        if operation.spec.cancelRequested && operation.spec.kind == .createVolume {
            creations.withLock { $0[id] }?.cancel()
        }
        loop.enqueue(id)
    }

    /// Whether a volume is being worked on, by its id.
    func isBusy(_ id: String) -> Bool { VolumeID(id).map(loop.isActive) ?? false }

    private func reconcile(_ id: VolumeID, _ changed: @Sendable () -> Void) async throws {
        let volume: Volume
        do {
            volume = try await records.get(id)
        } catch let error as CoveyError where error.code == .notFound {
            return try await settle(id, upTo: .max) { $0 == .deleteVolume ? (.succeeded, nil) : (.cancelled, nil) }
        }
        guard volume.status.node == node.id else {
            // It has failed over, and its VM's start has grown it.
            return try await settle(id, upTo: .max) { $0 == .resizeVolume ? (.succeeded, nil) : nil }
        }
        if volume.spec.deleting { return try await remove(volume) }
        if let refusal = volume.spec.removal?.refusal {
            try await settle(id, upTo: volume.metadata.generation) {
                $0 == .deleteVolume ? (.failed, refusal.error) : nil
            }
        }
        switch volume.status.state {
        case .building where volume.isFailingOver:
            try await installReplica(of: volume)
            changed()
            loop.enqueue(id)
        case .building where volume.spec.snapshot != nil: try await settleRestored(volume, changed)
        case .building where volume.spec.isForked: break
        case .pending, .building:
            try await make(volume)
            changed()
            // It may have been resized before it existed.
            loop.enqueue(id)
        case .ready:
            if let size = volume.status.size, size < volume.spec.size {
                try await grow(volume)
            } else {
                try await settle(id, upTo: volume.metadata.generation) { $0 == .deleteVolume ? nil : (.succeeded, nil) }
            }
        case .failed:
            try await settle(id, upTo: .max) { $0 == .deleteVolume ? nil : (.failed, volume.status.lastError) }
        case .deleting: break
        }
    }

    private func make(_ volume: Volume) async throws {
        let id = volume.metadata.id
        let taken = try await unfinished(on: id, upTo: .max)
            .contains { $0.spec.kind == .createVolume && $0.spec.cancelRequested }
        do {
            if taken { throw CoveyError(.cancelled, "the operation was cancelled") }
            try await records.updateStatus(id) { $0.state = .building }
            let stored = try await stored(volume)
            try node.faults.reach("volume.made")
            try await discardUpload(of: volume)
            try await records.updateStatus(id) { $0.becomeReady(stored) }
            progress.clear("\(id)")
            try await settle(id, upTo: volume.metadata.generation) { $0 == .deleteVolume ? nil : (.succeeded, nil) }
        } catch let fault as FaultInjected {
            throw fault
        } catch {
            try Task.checkCancellation()
            progress.clear("\(id)")
            try await abandon(volume, CoveyError.wrapping(error))
        }
    }

    /// Makes or copies the files; a wish to take it back ends that.
    private func stored(_ volume: Volume) async throws -> StoredVolume {
        let id = volume.metadata.id
        let task = Task { [library] in
            if let upload = volume.spec.upload { return try await self.install(upload, as: volume) }
            guard let source = volume.spec.source else {
                return try await library.create(
                    id, size: volume.spec.size, format: volume.spec.format, label: volume.metadata.name)
            }
            // A restored record may predate the end of the copy. A second copy that failed would delete it.
            if let copied = try await ifFound({ try await library.volume(id) }) { return copied }
            return try await self.copy(source, to: volume)
        }
        creations.withLock { $0[id] = task }
        defer { creations.withLock { _ = $0.removeValue(forKey: id) } }
        return try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }

    private func copy(_ source: VolumeID, to volume: Volume) async throws -> StoredVolume {
        let id = volume.metadata.id
        let report: ProgressHandler = { [progress] stage, done, total, unit in
            progress.report("\(id)", OperationStage(name: stage, state: .running, done: done, total: total, unit: unit))
        }
        if paused.isPaused(forCopy: volume.metadata.name) {
            let lease = try node.leases.acquireForReading([source: try await records.get(source).metadata.name])
            defer { lease.release() }
            return try await library.copy(source, to: id, progress: report)
        }
        let copied: DiskCopies.Progress = { report("copy", $0, $1, "bytes") }
        try await transfer.reader.withContent(of: source, progress: copied) { content in
            if content.isCopy { return try await library.install(content.path, as: id) }
            _ = try await library.copy(source, to: id, progress: report)
        }
        return try await finishCopy(volume)
    }

    /// Makes a copy of a mounted file system usable by readers. A fork's copy is still mounted, and must not change.
    private func finishCopy(_ volume: Volume) async throws -> StoredVolume {
        let stored = try await library.grow(volume.metadata.id, to: volume.spec.size)
        return volume.spec.format == .ext4 ? try await library.replayJournal(volume.metadata.id) : stored
    }

    private func install(_ upload: String, as volume: Volume) async throws -> StoredVolume {
        let id = volume.metadata.id
        if try await ifFound({ try await library.volume(id) }) == nil {
            guard fileExists(transfer.unpacked(upload)) else {
                throw CoveyError(.failure, "the daemon restarted during the import", remedy: "import the file again")
            }
            try await library.install(transfer.unpacked(upload), as: id)
        }
        return try await finishCopy(volume)
    }

    private func discardUpload(of volume: Volume) async throws {
        if let upload = volume.spec.upload { try await transfer.discard(upload) }
    }

    /// ``RestoredVolumes`` fills such a volume. This handles one that is complete already, or whose VM is gone.
    private func settleRestored(_ volume: Volume, _ changed: @Sendable () -> Void) async throws {
        let id = volume.metadata.id
        if let stored = try await ifFound({ try await library.volume(id) }) {
            try await records.updateStatus(id) { $0.becomeReady(stored) }
            changed()
            loop.enqueue(id)
        } else if volume.spec.attachments.isEmpty {
            try await remove(volume)
        }
    }

    /// Puts the replica of a lost node's volume in its place. An older file here is quarantined.
    private func installReplica(of volume: Volume) async throws {
        let id = volume.metadata.id
        guard let file = try await replicas.file(of: volume) else {
            try await records.updateStatus(id) { status in
                status.state = .failed
                status.lastError = .dataMissing(.volume, volume.metadata.name)
            }
            return
        }
        let present = try await ifFound { try await library.volume(id).path }
        try await node.pool.run { [place = library.place(id)] in
            if let present, try FileIdentity(present).inode != FileIdentity(file).inode { _ = try moveAside(place) }
        }
        try await library.install(file, as: id)
        let stored = try await library.grow(id, to: volume.status.size ?? volume.spec.size)
        try await node.confirm([id], in: records)
        try await records.updateStatus(id) { status in
            status.becomeReady(stored)
            status.replication?.replica = nil
        }
    }

    /// One that was never whole is taken away again; the operation keeps what went wrong.
    private func abandon(_ volume: Volume, _ error: CoveyError) async throws {
        let id = volume.metadata.id
        node.logger.error("cannot create a volume", metadata: ["id": "\(id)", "error": "\(error)"])
        try await settle(id, upTo: volume.metadata.generation) { kind in
            kind == .createVolume && error.code != .cancelled ? (.failed, error) : (.cancelled, nil)
        }
        try await node.gate.discard(.volume(id, nil), because: .incomplete)
        try await discardUpload(of: volume)
        try await records.remove(id)
    }

    private func grow(_ volume: Volume) async throws {
        let id = volume.metadata.id
        do {
            let stored = try await library.grow(id, to: volume.spec.size)
            try node.faults.reach("volume.grown")
            try await records.updateStatus(id) { status in
                status.size = stored.size
                status.allocated = stored.allocated
            }
            try await settle(id, upTo: volume.metadata.generation) { $0 == .deleteVolume ? nil : (.succeeded, nil) }
        } catch let fault as FaultInjected {
            throw fault
        } catch {
            try Task.checkCancellation()
            let problem = CoveyError.wrapping(error)
            try await records.settleSize(id)
            try await settle(id, upTo: volume.metadata.generation) { $0 == .resizeVolume ? (.failed, problem) : nil }
        }
    }

    private func remove(_ volume: Volume) async throws {
        let id = volume.metadata.id
        let note: String?
        try await disk.makeRoom(for: .deletion)
        do { note = try await node.gate.remove(volume) } catch let refusal as TrashRefusal {
            try await records.refuseRemoval(of: volume, because: refusal.error)
            return loop.enqueue(id)
        }
        try await discardUpload(of: volume)
        try node.faults.reach("volume.removed")
        try await records.remove(id)
        try await settle(id, upTo: volume.metadata.generation, note: note) {
            $0 == .deleteVolume ? (.succeeded, nil) : (.cancelled, nil)
        }
    }

    /// The operations on a volume that go on, up to a generation of what is wanted of it.
    private func unfinished(on id: VolumeID, upTo generation: Int64) async throws -> [Operation] {
        try await operations.listUnfinished(node: node.id, target: "\(id)").items
            .filter { $0.spec.generation <= generation }
    }

    /// Ends the operations on a volume, up to a generation of what is wanted of it, that have a verdict.
    private func settle(
        _ id: VolumeID, upTo generation: Int64, note: String? = nil,
        _ verdict: (OperationKind) -> (OperationState, CoveyError?)?
    ) async throws {
        for operation in try await unfinished(on: id, upTo: generation) {
            guard let (final, error) = verdict(operation.spec.kind) else { continue }
            do {
                try await operations.updateStatus(operation.metadata.id) { status in
                    status.state = final
                    status.error = error
                    if operation.spec.kind == .deleteVolume { status.note = note }
                }
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
                // It is final already, or was pruned.
            }
        }
    }
}

extension VolumeStatus {
    mutating func becomeReady(_ stored: StoredVolume) {
        state = .ready
        size = stored.size
        allocated = stored.allocated
        lastError = nil
    }
}
