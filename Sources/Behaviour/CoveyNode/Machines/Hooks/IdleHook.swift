internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Stops a VM that has been idle for its idle timeout.
final class IdleHook: RunObserver, ReconcileHook {
    private let vm: MachineContext
    private let networks: NetworkController
    private let visits: MachineVisits
    private var meter: IdleMeter?

    init(_ vm: MachineContext, networks: NetworkController, visits: MachineVisits) {
        self.vm = vm
        self.networks = networks
        self.visits = visits
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        if case .attached = milestone { meter = nil }
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard !machine.spec.deleting, let milliseconds = machine.spec.idleStopMilliseconds, let run = vm.run,
            run.state.isServing, !run.state.isGoingDown, machine.spec.wanted != .stopped, machine.spec.hold == nil
        else {
            meter = nil
            return
        }
        let limit = Duration.milliseconds(milliseconds)
        let now = vm.clock.uptime()
        var meter = self.meter ?? IdleMeter(at: now)
        defer {
            self.meter = meter
            vm.alarms.wake(by: meter.dueAt)
        }
        if meter.dueAt - now > IdleMeter.interval(limit) { meter.hasten(at: now) }
        guard now >= meter.dueAt else { return }
        guard !run.state.isPaused, let sample = await sample(run) else { return meter.skip(at: now, limit: limit) }
        let idle = meter.take(sample, limit: limit)
        try await storeActivity(machine, idleFor: idle, limit: limit)
        if idle >= limit { try await stop(machine, limit) }
    }

    private func sample(_ run: ActiveRun) async -> IdleMeter.Sample? {
        guard let vmm = run.vmm as? any MeasuredVMM, !run.isHeld else { return nil }
        do {
            let used = try await withDeadline(.seconds(5), "reading the VMM's stats") { try await vmm.figures() }
            let traffic = try await networks.figures(of: vm.id)
            return IdleMeter.Sample(
                at: vm.clock.uptime(), cpu: used.cpuTime,
                bytes: (traffic?.receivedBytes ?? 0) &+ (traffic?.sentBytes ?? 0), visits: visits.count(vm.id))
        } catch {
            vm.logger.debug("cannot measure the VM's activity", metadata: ["error": "\(error)"])
            return nil
        }
    }

    /// Stores the time of the last activity, coarsely to limit writes.
    private func storeActivity(_ machine: VirtualMachine, idleFor idle: Duration, limit: Duration) async throws {
        let used = vm.clock.now().advanced(by: .zero - idle)
        let resolution = max(IdleMeter.interval(limit), limit / 10)
        if let stored = machine.status.lastActivity, used.since(stored) < resolution { return }
        try await vm.store.updateStatus { $0.lastActivity = used }
    }

    private func stop(_ machine: VirtualMachine, _ limit: Duration) async throws {
        try await vm.setCondition(
            .idle, .yes, reason: "Unused", "stopped after being idle for \(limit.text)", current: machine)
        try vm.faults.reach("idle.recorded")
        try await vm.store.updateSpec { spec in
            guard spec.wanted != .stopped, let current = spec.idleStopMilliseconds, .milliseconds(current) <= limit
            else { return }
            spec.wanted = .stopped
            spec.forceStop = false
        }
        vm.post(Reconcile())
    }
}
