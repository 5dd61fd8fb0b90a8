package import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Synchronization

/// Carries out this node's shares in the forks of stacks.
package final class StackForkController: Sendable {
    /// Bounds how long an original is paused while its volumes are copied.
    private static let largestCopy = ByteCount.gibibytes(1)

    private let services: NodeServices
    private let loop: ControllerLoop<Operation>
    private let running = Mutex<[OperationID: Task<Void, any Error>]>([:])
    private var node: NodeContext { services.node }
    private var operations: Operations { services.host.repositories.operations }

    init(_ services: NodeServices) {
        self.services = services
        loop = ControllerLoop(services.node, isConcurrent: true)
    }

    /// Runs until it is cancelled. `changed` is called whenever a share has ended.
    func run(_ changed: @escaping @Sendable () -> Void) async throws {
        try await loop.run { id in
            if let operation = try await ifFound({ try await self.operations.get(id) }) {
                try await self.reconcile(operation)
                changed()
            }
            return nil
        }
    }

    /// Handles a new or cancelled operation.
    func deliver(_ operation: Operation) {
        if operation.spec.cancelRequested { running.withLock { $0[operation.metadata.id] }?.cancel() }
        loop.enqueue(operation.metadata.id)
    }

    /// Why the copy of one of this node's VMs has to boot, as far as only the node knows; nil if it need not.
    package func obstacleToMemory(of machine: VirtualMachine) async throws -> String? {
        if let vm = services.diskCopies.context(of: machine.metadata.id), let run = vm.run {
            let saved = SavedMemory(
                vm: vm, drivers: services.drivers, templates: services.templates, snapshots: services.snapshotFiles)
            do {
                _ = try await ForkPreflight(vm: vm, saved: saved, services).checkVMM(machine, run, run.servingSession)
            } catch let error as CoveyError where error.code == .unsupported { return error.message }
        }
        // Another VMM is paused while its disks are copied, whether or not its memory is.
        guard machine.status.driver ?? .qemu == .qemu else { return nil }
        var bytes: Int64 = 0
        for id in machine.spec.writableVolumes.compactMap(\.volumeID) {
            bytes += try await services.host.volumes.volume(id).allocated.bytes
        }
        guard bytes > Self.largestCopy.bytes,
            try await !services.host.repositories.nodes.get(node.id).status.disks.contains(where: {
                $0.strategy == .reflink && $0.available
            })
        else { return nil }
        return "without reflinks, copying its \(ByteCount(bytes).rounded) of volumes would pause it for too long"
    }

    private func reconcile(_ operation: Operation) async throws {
        guard !operation.status.state.isFinal, let share = operation.spec.stackFork else { return }
        let id = operation.metadata.id
        // It is registered before it can look for a cancellation.
        let work = running.withLock { running in
            let work = Task { try await self.perform(operation, share) }
            running[id] = work
            return work
        }
        defer { running.withLock { $0[id] = nil } }
        let result = await withTaskCancellationHandler {
            await work.result
        } onCancel: {
            work.cancel()
        }
        // The daemon is stopping. The next one reports that.
        try Task.checkCancellation()
        var failure: CoveyError?
        if case .failure(let error) = result {
            if error is FaultInjected { throw error }
            let moved = CoveyError(.conflict, "a VM of the stack has moved meanwhile", remedy: "try again")
            failure = error is MachineRebound ? moved : CoveyError.wrapping(error)
        }
        let state: OperationState = failure == nil ? .succeeded : failure?.code == .cancelled ? .cancelled : .failed
        try await node.overOutages { [failure] in try await operations.finish(id, state, failure) }
    }

    private func perform(_ operation: Operation, _ share: StackForkShare) async throws {
        guard operation.status.state == .pending else {
            throw CoveyError(.failure, "a daemon stopped during the fork", remedy: "fork the stack again")
        }
        guard try await !operations.get(operation.metadata.id).spec.cancelRequested else { throw CancellationError() }
        try await operations.updateStatus(operation.metadata.id) { $0.state = .running }
        try node.faults.reach("stack-fork.begun")
        var share = share
        for (index, member) in share.machines.enumerated() where member.template != nil {
            let original = try await services.machines.writer(member.original).load()
            if try await obstacleToMemory(of: original) != nil { share.machines[index].template = nil }
        }
        try await StackForkCopy(operation: operation, share: share, services: services).run()
    }
}
