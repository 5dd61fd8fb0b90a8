internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import Logging

/// When restarts do not help, moves an HA VM to another node once, and reports a VM that is no longer restarted.
final class EscalationHook: PlanHook, ReconcileHook {
    /// The restarts on one node before another is tried.
    private static let restartsBeforeMove = RestartPolicy.unhealthyLimit / 2
    /// The least time between two moves of a VM.
    private static let spacing = Duration.seconds(1800)

    private let vm: MachineContext
    private let peers: (any MachinePeers)?
    /// The last run after which a move was tried.
    private var triedAfter: Int64?

    init(vm: MachineContext, peers: (any MachinePeers)?) {
        self.vm = vm
        self.peers = peers
    }

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        action == .start(.policy) && shouldMove(machine) ? .nothing : action
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        let status = machine.status
        if shouldMove(machine) { return try await move(machine) }
        guard status.phase == .failed, status.lastEnd == .unhealthy, machine.spec.wanted != .stopped,
            machine.isOver(at: vm.clock.now())
        else { return try await vm.clearCondition(.gaveUp, current: machine) }
        try await vm.setCondition(
            .gaveUp, .yes, reason: "Unhealthy",
            "it is still unhealthy after \(status.restarts) restarts, and stays down until it is started",
            current: machine)
    }

    private func shouldMove(_ machine: VirtualMachine) -> Bool {
        let (status, now) = (machine.status, vm.clock.now())
        return peers != nil && machine.spec.isHighlyAvailable && status.restarts == Self.restartsBeforeMove
            && status.phase == .failed && (status.lastEnd == .unhealthy || status.lastEnd == .startFailed)
            && triedAfter != status.runGeneration && machine.pendingMigration == nil && !machine.isOver(at: now)
            && status.move.map { now.since($0.at) > Self.spacing } ?? true
    }

    private func move(_ machine: VirtualMachine) async throws {
        triedAfter = machine.status.runGeneration
        vm.post(Reconcile())
        do {
            guard let target = try await peers?.target(for: machine) else { return }
            let request = MigrationRequest(vm.id, to: target, mode: .cold)
            try await vm.store.updateSpec { $0.migration = request }
        } catch let error as CoveyError where error.code == .exhausted {
            vm.logger.info("no other node can try the failing VM", metadata: ["error": "\(error)"])
        }
    }
}
