internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging

/// Merges the layers that forks and snapshots leave below a root disk.
///
/// A VMM that has the layers open is unaffected. The VM uses the merged layer from its next start.
final class MergeJob: MachineJob, ReconcileHook {
    private static let maximumLayers = 8
    private static let retryDelay = Duration.seconds(600)

    let vm: MachineContext
    let task = JobTask()
    private let layers: DiskLayers
    /// When a merge last failed or left too many layers, on the monotonic clock.
    private var failedAt: Duration?
    private var hasUnusedLayers = false

    init(_ vm: MachineContext, layers: DiskLayers) {
        self.vm = vm
        self.layers = layers
    }

    /// Rebases the disk onto merged layers while nothing else opens or copies it. Returns their number; nil for none.
    func shortenDisk() async throws -> Int? {
        let (before, after) = try await layers.shorten(vm.id)
        if after < before { hasUnusedLayers = true }
        return after == 0 ? nil : after
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        if hasUnusedLayers {
            try await layers.collect()
            hasUnusedLayers = false
        }
        guard !isRunning, let depth = machine.status.diskLayers, depth > Self.maximumLayers, !machine.spec.deleting,
            let disks = layers.disks
        else { return }
        if let failedAt, vm.clock.uptime() - failedAt < Self.retryDelay {
            return vm.alarms.wake(by: failedAt + Self.retryDelay)
        }
        let chain: [String]
        do { chain = try await disks.layers(at: vm.layout.disk(vm.id)) } catch {
            return try await finish(.failure(CoveyError.wrapping(error)))
        }
        let hasRun = vm.slot.presence != .none
        guard let newest = chain.first(where: { !hasRun || layers.isImmutable($0, under: machine) }) else { return }
        try vm.faults.reach("layers.begun")
        launch { [layers, id = vm.id] in
            try await layers.merge(id, from: newest)
            return Done()
        }
    }

    func finish(_ result: Result<Done, CoveyError>) async throws {
        if case .failure(let error) = result {
            vm.logger.warning("cannot merge disk layers", metadata: ["error": "\(error)"])
            failedAt = vm.clock.uptime()
            return
        }
        try vm.faults.reach("layers.merged")
        guard let depth = try await layers.disks?.depth(at: vm.layout.disk(vm.id)) else { return }
        try await vm.store.updateStatus { $0.diskLayers = depth }
        // The current run's layers can be merged only after it has ended.
        if depth > Self.maximumLayers { failedAt = vm.clock.uptime() }
    }
}
