internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging

/// Does this node's part of each ``Transfer``. The record drives the work, so the next daemon resumes it.
final class TransferController: Sendable {
    /// Begins the id of a copy that belongs to a transfer and not to a VM.
    static let copyPrefix = "transfer-"

    private let node: NodeContext
    private let repositories: Repositories
    private let peers: any MachinePeers
    private let copies: IncomingCopies
    private let artifacts: LocalArtifacts
    private let volumes: any VolumeLibrary
    private let snapshots: SnapshotTransfer
    private let recorder: InventoryRecorder
    private let replicas: ReplicaTransfers
    private let turns = Turns<String>()
    private var transfers: Transfers { repositories.transfers }
    private var staging: String { "\(node.layout.inventory)/incoming" }

    init(_ services: NodeServices, peers: any MachinePeers, snapshots: SnapshotTransfer) {
        (node, repositories, volumes) = (services.node, services.host.repositories, services.host.volumes)
        (copies, artifacts, recorder) = (services.incoming, services.artifacts, services.recorder)
        (self.peers, self.snapshots) = (peers, snapshots)
        replicas = ReplicaTransfers(node: node, repositories: repositories, peers: peers, copies: copies)
    }

    /// Runs until it is cancelled.
    func run() async throws {
        let clock = StoreClock()
        while true {
            do {
                let (all, revision) = try await transfers.list()
                try await removeStaged(keeping: all.filter { $0.target == node.id && $0.state.isUnderWay })
                var isIdle = true
                for transfer in all where try await !advance(transfer) { isIdle = false }
                guard isIdle else {
                    try await node.clock.sleep(.milliseconds(250))
                    continue
                }
                try await transfers.waitForChange(after: revision, until: clock.elapsed() + .seconds(300), clock: clock)
            } catch let error where !(error is FaultInjected) {
                try Task.checkCancellation()
                node.logger.warning("cannot move data between nodes", metadata: ["error": "\(error)"])
                try await node.clock.sleep(.seconds(2))
            }
        }
    }

    /// Stages the copy of a volume or snapshot, or stores a replica.
    func receive(_ header: CopyHeader, from sender: NodeID, next: () async throws -> CopyPart?) async throws {
        let id = "\(header.machine)"
        try await turns.run(id) {
            guard let transfer = try await transfers.get(id), Self.copyPrefix + transfer.token == header.id,
                transfer.source == sender, transfer.target == node.id, transfer.state == .requested
            else { throw CoveyError(.conflict, "the transfer has ended") }
            if transfer.kind == .replica {
                try await replicas.receive(transfer, header, next: next)
                return recorder.note(.vm, header.machine)
            }
            let directory = directory(transfer)
            try await node.pool.run {
                try removeTree(directory)
                try makeFolder(directory)
            }
            _ = try await copies.stage(header, in: directory, next)
            try await node.pool.run { [staging] in try syncFolders(below: staging) }
        }
    }

    private func directory(_ transfer: Transfer) -> String { "\(staging)/\(transfer.token)" }

    private func removeStaged(keeping needed: [Transfer]) async throws {
        let names = try await node.pool.run { [staging] in fileExists(staging) ? try listFolder(staging) : [] }
        let unneeded = Set(names).subtracting(needed.map(\.token))
        guard !unneeded.isEmpty else { return }
        // A transfer may have begun since they were listed.
        let newer = try await transfers.list().items.filter(\.state.isUnderWay).map(\.token)
        try await node.pool.run { [staging] in
            for name in unneeded.subtracting(newer) { try removeTree("\(staging)/\(name)") }
        }
    }

    /// Returns false if it has to be called again without a change of the record.
    private func advance(_ transfer: Transfer) async throws -> Bool {
        guard let id = MachineID(transfer.id) else { return true }
        let isPushed = transfer.kind == .volume || transfer.kind == .snapshot
        do {
            switch transfer.state {
            case _ where transfer.kind == .replica:
                if transfer.state == .requested, transfer.source == node.id {
                    try await replicas.send(transfer, of: id)
                }
            case .requested where isPushed && transfer.source == node.id: try await send(transfer, id)
            case .requested where !isPushed && transfer.target == node.id:
                let artifact: ArtifactID = transfer.kind == .image ? .image(id.retyped()) : .kernel(id.retyped())
                guard try await artifacts.obtain(artifact) else { return false }
                try await transfers.complete(transfer)
            case .sent where transfer.target == node.id: return try await install(transfer, id)
            case .arrived where transfer.source == node.id: return try await release(transfer, id)
            case .requested, .sent, .arrived, .failed: break
            }
        } catch let error where !error.stopsWorker && transfer.state != .arrived {
            try await transfers.fail(transfer, CoveyError.wrapping(error))
        }
        return true
    }

    private func send(_ transfer: Transfer, _ id: MachineID) async throws {
        let header = CopyHeader(machine: id, id: Self.copyPrefix + transfer.token, base: nil, imageDigest: "")
        @Sendable func send(_ files: [(name: String, path: String)]) async throws {
            try await peers.send(header, to: transfer.target) { [pool = node.pool] sink in
                for (name, path) in files {
                    try await sink(
                        .file(name: CopyName.files + name, size: try await pool.run { try FileFacts(path).size }))
                    try await SparseFile.read(path, on: pool) { try await sink(.data(offset: $0, $1)) }
                }
            }
        }
        let generation: Int64
        if transfer.kind == .volume {
            // A VM can write to it only after it was attached, which changes the generation.
            let volume = try await repositories.volumes.get(id.retyped())
            try volume.checkTransferable(from: node.id)
            try await send([("volume", try await volumes.volume(volume.metadata.id).path)])
            generation = volume.metadata.generation
        } else {
            let snapshot = try await repositories.snapshots.get(id.retyped())
            guard snapshot.status.node == node.id else { throw CoveyError(.conflict, "the snapshot has moved") }
            try await repositories.snapshots.checkUnused(snapshot)
            try await snapshots.withFiles(of: snapshot) { _, names, directory in
                try await send(names.map { ($0, "\(directory)/\($0)") })
            }
            generation = snapshot.metadata.generation
        }
        try node.faults.reach("transfer.sent")
        try await transfers.markSent(transfer, generation: generation)
    }

    private func install(_ transfer: Transfer, _ id: MachineID) async throws -> Bool {
        let files = "\(directory(transfer))/\(CopyName.files)"
        if transfer.kind == .snapshot {
            let content = try await repositories.snapshots.get(id.retyped()).spec.content
            if let image = content.imageID, try await !artifacts.obtain(.image(image)) { return false }
        }
        var failure: CoveyError?
        do {
            if transfer.kind == .snapshot {
                try await snapshots.install(id.retyped(), from: files)
            } else {
                let (begun, place) = ("\(directory(transfer))/begun", volumes.place(id.retyped()))
                try await node.pool.run {
                    guard !fileExists(begun) else { return }
                    _ = try moveAside(place)
                    try writeFileAtomically(begun, [])
                }
                try await volumes.install("\(files)volume", as: id.retyped())
            }
            try node.faults.reach("transfer.installed")
            try await node.overOutages { try await transfers.complete(transfer) }
        } catch let error where !error.stopsWorker { failure = CoveyError.wrapping(error) }
        if let failure { try await node.overOutages { try await transfers.fail(transfer, failure) } }
        // The transfer has arrived or ended, so the owner no longer changes.
        try await node.overOutages {
            if try await isOwner(transfer.kind, id) {
                if transfer.kind == .volume { try await node.confirm([id.retyped()], in: repositories.volumes) }
            } else {
                try await removeFiles(transfer.kind, id, because: .incomplete)
            }
        }
        recorder.note(transfer.kind, id)
        return true
    }

    private func release(_ transfer: Transfer, _ id: MachineID) async throws -> Bool {
        if transfer.kind == .snapshot {
            let starting = try await repositories.machines.list(node: node.id).items.filter {
                $0.needsSnapshot(id.retyped())
            }
            guard starting.isEmpty else { return false }
        }
        if try await !isOwner(transfer.kind, id) { try await removeFiles(transfer.kind, id, because: .moved) }
        try node.faults.reach("transfer.released")
        try await transfers.remove(transfer)
        recorder.note(transfer.kind, id)
        return true
    }

    private func isOwner(_ kind: DataKind, _ id: MachineID) async throws -> Bool {
        try await ifFound {
            kind == .volume
                ? try await repositories.volumes.get(id.retyped()).status.node == node.id
                : try await repositories.snapshots.get(id.retyped()).status.node == node.id
        } ?? false
    }

    /// An image or kernel stays, as a copy.
    private func removeFiles(_ kind: DataKind, _ id: MachineID, because reason: DeletionGate.Reason) async throws {
        if kind == .volume { try await node.gate.discard(.volume(id.retyped(), nil), because: reason) }
        if kind == .snapshot { try await snapshots.snapshots.removeFiles(id.retyped(), because: reason) }
    }
}

extension Transfer.State {
    fileprivate var isUnderWay: Bool { self == .requested || self == .sent }
}

extension Volume {
    fileprivate func checkTransferable(from node: NodeID) throws {
        if let user = spec.attachments.first {
            throw CoveyError(.conflict, "volume \(metadata.name) is attached to vm \(user.name)")
        }
        guard status.node == node, status.state == .ready, !spec.deleting, status.size ?? spec.size >= spec.size else {
            throw CoveyError(
                .conflict, "volume \(metadata.name) is being created, resized or deleted", remedy: "try again")
        }
    }
}

extension NodeContext {
    /// Notes the generation of volumes whose data has arrived here.
    func confirm(_ ids: [VolumeID], in records: Volumes) async throws {
        for volume in ids {
            guard let status = try await ifFound({ try await records.get(volume).status }), status.node == id else {
                continue
            }
            await confirm(.volume, "\(volume)", generation: status.generation ?? 0)
        }
    }

    /// A full disk must not keep a VM from starting, and only a restore reads the note.
    func confirm(_ kind: DataKind, _ id: String, generation: Int64) async {
        do {
            try await pool.run { [notes] in try notes.update(kind, id) { $0.generation = generation } }
        } catch { logger.warning("cannot update the inventory", metadata: ["error": "\(error)"]) }
    }
}
