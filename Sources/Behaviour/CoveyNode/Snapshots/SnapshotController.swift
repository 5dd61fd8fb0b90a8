internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Removes deleted snapshots, and incomplete ones that no VM or import is working on.
final class SnapshotController: Sendable {
    private let node: NodeContext
    private let records: Snapshots
    private let operations: Operations
    private let machines: NodeMachines
    private let files: SnapshotFiles
    private let recorder: InventoryRecorder
    private let loop: ControllerLoop<Snapshot>

    init(
        _ node: NodeContext, records: Snapshots, operations: Operations, machines: NodeMachines, files: SnapshotFiles,
        recorder: InventoryRecorder
    ) {
        self.node = node
        self.records = records
        self.operations = operations
        self.machines = machines
        self.files = files
        self.recorder = recorder
        loop = ControllerLoop(node)
    }

    /// Runs until it is cancelled.
    func run() async throws {
        try await loop.run(records.watch(), id: { $0.metadata.id }, reconcile: { try await self.reconcile($0) })
    }

    /// An operation on a snapshot.
    func deliver(_ operation: Operation) {
        if let id = SnapshotID(operation.spec.targetID) { loop.enqueue(id) }
    }

    private func reconcile(_ id: SnapshotID) async throws -> Duration? {
        recorder.note(.snapshot, id)
        let snapshot: Snapshot
        do {
            snapshot = try await records.get(id)
        } catch let error as CoveyError where error.code == .notFound {
            try await settle(id)
            return nil
        }
        guard snapshot.status.node == node.id else { return nil }
        if snapshot.spec.deleting {
            // Who is about to begin with it needs it for a moment only.
            let local = try await machines.list()
            if local.contains(where: { $0.needsSnapshot(id) }) { return .seconds(1) }
            let reverting = try await node.pool.run { [layout = node.layout] in
                try VolumeRevert.committed(snapshot.spec.machine.machine, layout)
            }
            if reverting == id { return .seconds(1) }
            for machine in local
            where machine.beginsAsCopy && machine.isItsOwnOrigin && machine.spec.origin?.template == id.template {
                try await machines.writer(machine.metadata.id).updateSpec { $0.origin = nil }
            }
            let note: String?
            do { note = try await files.remove(snapshot) } catch let refusal as TrashRefusal {
                try await records.refuseRemoval(of: snapshot, because: refusal.error)
                return .zero
            }
            try node.faults.reach("snapshot.removed")
            try await settle(id, note: note)
        } else if let refusal = snapshot.spec.removal?.refusal {
            try await settle(id, upTo: snapshot.metadata.generation, error: refusal.error)
        } else if snapshot.status.state.isAwaited {
            // An import that fails may not come to take it back, and nothing says so.
            if files.imports.isTaken(id) { return .seconds(5) }
            if try await !isWanted(snapshot) { try await files.abandon(id.template) }
        }
        return nil
    }

    /// Whether its machine still wants it taken.
    private func isWanted(_ snapshot: Snapshot) async throws -> Bool {
        do {
            let machine = try await machines.get(snapshot.spec.machine.machine)
            return machine.pendingFork?.template == snapshot.metadata.id.template
        } catch let error as CoveyError where error.code == .notFound {
            return false
        }
    }

    private func settle(_ id: SnapshotID, upTo generation: Int64 = .max, note: String? = nil, error: CoveyError? = nil)
        async throws
    {
        for operation in try await operations.listUnfinished(node: node.id, target: "\(id)").items
        where operation.spec.generation <= generation {
            do {
                try await operations.updateStatus(operation.metadata.id) { status in
                    status.state = error == nil ? .succeeded : .failed
                    status.error = error
                    status.note = note
                }
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
                // It is final already, or was pruned.
            }
        }
    }
}

extension VirtualMachine {
    /// Whether it is about to start from a snapshot.
    func needsSnapshot(_ id: SnapshotID) -> Bool {
        beginsAsCopy && spec.origin?.template == id.template && !spec.deleting && spec.wanted != .stopped
            && status.phase != .failed
    }
}
