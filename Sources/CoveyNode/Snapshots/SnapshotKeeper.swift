internal import CoveyModel
internal import CoveyStore
internal import CoveySystem

/// Removes snapshots that nobody wants any more, one after another, and those that a machine's end or a daemon's death has
/// left half-taken.
final class SnapshotKeeper: Sendable {
    private let host: MachineHost
    private let turns: RecordTurns<Snapshot>

    init(_ host: MachineHost) {
        self.host = host
        turns = RecordTurns(host)
    }

    /// Works until the task is cancelled.
    func run() async throws {
        try await turns.run(
            host.repositories.snapshots.watch(), id: { $0.metadata.id }, look: { try await self.act($0) })
    }

    /// An operation on a snapshot.
    func deliver(_ operation: Operation) {
        if let id = SnapshotID(operation.spec.targetID) { turns.ask(id) }
    }

    private func act(_ id: SnapshotID) async throws -> Duration? {
        let snapshot: Snapshot
        do {
            snapshot = try await host.repositories.snapshots.get(id)
        } catch let error as CoveyError where error.code == .notFound {
            try await settle(id)
            return nil
        }
        guard snapshot.status.node == host.node else { return nil }
        if snapshot.spec.deleting {
            // Who is about to begin with it needs it for a moment only.
            let machines = try await host.repositories.machines.list(node: host.node).items
            let isNeeded = machines.contains { machine in
                machine.beginsAsCopy && machine.spec.origin?.template == id.template && !machine.spec.deleting
                    && machine.spec.wanted != .stopped && machine.status.phase != .failed
            }
            if isNeeded { return .seconds(1) }
            for machine in machines
            where machine.beginsAsCopy && machine.isItsOwnOrigin && machine.spec.origin?.template == id.template {
                _ = try await host.repositories.machines.updateSpec(machine.metadata.id) { $0.origin = nil }
            }
            try await host.removeSnapshot(id.template)
            try host.faults.reach("snapshot.removed")
            try await settle(id)
        } else if snapshot.status.state.isAwaited {
            // An import that fails may not come to take it back, and nothing says so.
            if host.imports.isTaken(id) { return .seconds(5) }
            if try await !isWanted(snapshot) { try await host.abandonSnapshot(id.template) }
        }
        return nil
    }

    /// Whether its machine still wants it taken.
    private func isWanted(_ snapshot: Snapshot) async throws -> Bool {
        do {
            let machine = try await host.repositories.machines.get(snapshot.spec.machine.machine)
            return machine.pendingFork?.template == snapshot.metadata.id.template
        } catch let error as CoveyError where error.code == .notFound {
            return false
        }
    }

    private func settle(_ id: SnapshotID) async throws {
        for operation in try await host.repositories.operations.listUnfinished(node: host.node, target: "\(id)").items {
            do {
                try await host.repositories.operations.updateStatus(operation.metadata.id) { $0.state = .succeeded }
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
                // It is final already, or was pruned.
            }
        }
    }
}
