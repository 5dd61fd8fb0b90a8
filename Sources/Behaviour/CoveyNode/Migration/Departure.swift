internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging

/// Hands a VM without a run over to another node, and then removes its files here.
///
/// If the daemon dies in between, they remain as leaks.
struct Departure: Sendable {
    let vm: MachineContext
    let channels: ExecChannels
    let layers: DiskLayers

    /// - Parameter send: Copies its files to the target. Nothing writes to them from then until the VM has left.
    func move(_ machine: VirtualMachine, for request: MigrationRequest, send: () async throws -> Void) async throws {
        try await vm.node.leases.withRoot(of: vm.id, named: machine.metadata.name, for: .idleCopy) {
            let attached = try await vm.store.moves.volumes(of: machine)
            let names = Dictionary(attached.map { ($0.metadata.id, $0.metadata.name) }) { first, _ in first }
            let volumes = try vm.node.leases.acquireForReading(names)
            defer { volumes.release() }
            try await send()
            try vm.faults.reach("migrate.sent")
            try Task.checkCancellation()
            // The rebinding ends the worker, which cancels this task.
            try await Task {
                try await vm.store.moves.migrate(machine, volumes: attached, for: request)
                try vm.faults.reach("migrate.rebound")
                do { try await removeFiles(of: machine) } catch {
                    vm.logger.error("cannot remove the files of a migrated VM", metadata: ["error": "\(error)"])
                }
            }.value
        }
    }

    func removeFiles(of machine: VirtualMachine) async throws {
        try await channels.forget(vm.id)
        let reason: DeletionGate.Reason = machine.isScratch ? .temporary : .moved
        for id in machine.spec.volumeIDs { try await vm.node.gate.discard(.volume(id, machine), because: .moved) }
        try await vm.node.gate.discard(.machine(vm.id, machine), because: reason)
        try await layers.collect()
    }
}
