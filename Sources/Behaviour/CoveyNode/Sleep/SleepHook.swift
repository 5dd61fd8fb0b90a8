internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Puts a VM to sleep when it and its peers have been idle for their idle times (ADR 97).
///
/// The peers learn of its activity from ``MachineStatus/lastActivity``.
final class SleepHook: PreplanHook, ReconcileHook, PoststopHook {
    private let vm: MachineContext
    private let controller: SleepController
    private let networks: NetworkController
    private let visits: MachineVisits
    /// Nil unless the VM is awake.
    private var meter: IdleMeter?
    /// Set from the last look before a sleep until the run has ended.
    private var isFallingAsleep = false

    init(_ vm: MachineContext, controller: SleepController, networks: NetworkController, visits: MachineVisits) {
        self.vm = vm
        self.controller = controller
        self.networks = networks
        self.visits = visits
    }

    /// Takes a last look before the VM is suspended, since a peer may have asked for that.
    func preplan() async throws {
        guard let run = vm.run, let machine = try await ifFound({ try await vm.store.current() }) else { return }
        guard machine.spec.isAsleep else { return }
        await networks.setSleeping(true, vm.id)
        guard machine.spec.sleeps, !isFallingAsleep, !run.state.isSaving, !machine.status.isKept else { return }
        var last = meter.take()
        if let limit = machine.spec.idle, let sample = await sample(machine, run),
            let idle = last?.take(sample, limit: limit, window: IdleMeter.interval(limit)), idle >= limit
        {
            isFallingAsleep = true
            return
        }
        try await controller.wake(machine)
        vm.store.expire()
    }

    /// The guest's kernel may have acknowledged a request that no process has read, and its client repeats nothing.
    func poststop(_ handle: MachineHandle) async throws {
        guard isFallingAsleep else { return }
        isFallingAsleep = false
        // The VM may have been deleted or moved, and the rest of its cleanup must still follow.
        guard let machine = try? await vm.store.current(), machine.spec.sleeps,
            (try? await controller.takeContact(with: machine)) != false
        else { return }
        try await controller.wake(machine)
        vm.post(Reconcile())
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard !machine.spec.isAsleep else { return }
        isFallingAsleep = false
        let run = vm.run.flatMap { $0.state.isServing && !$0.state.isSaving && !machine.status.isKept ? $0 : nil }
        if run != nil || machine.isOver(at: vm.clock.now()) { await networks.setSleeping(false, vm.id) }
        guard let limit = machine.spec.idle, machine.spec.wanted == .running, !machine.spec.deleting else {
            meter = nil
            return
        }
        guard let run, machine.spec.hold == nil, !run.state.isGoingDown else { return }
        // It may have been started by hand, or its own suspend may have failed.
        if meter == nil { try await controller.wakePeers(of: machine) }
        try await measure(machine, run, limit: limit)
    }

    private func measure(_ machine: VirtualMachine, _ run: ActiveRun, limit: Duration) async throws {
        let now = vm.clock.uptime()
        var meter = self.meter ?? IdleMeter(at: now)
        defer {
            self.meter = meter
            vm.alarms.wake(by: max(meter.dueAt, now + .seconds(1)))
        }
        if meter.dueAt - now > IdleMeter.interval(limit) { meter.hasten(at: now) }
        // A backup is no activity, although it may hold the guest.
        guard now >= meter.dueAt, !run.isHeld, !run.isPausedForBackup else { return }
        var idle = Duration.zero
        if let sample = await sample(machine, run) {
            idle = meter.take(sample, limit: limit, window: IdleMeter.interval(limit))
        } else {
            meter.skip(at: now, limit: limit)
        }
        try await storeActivity(machine, idleFor: idle, limit: limit)
        try await reportObstacle(machine, run)
        guard idle >= limit, machine.canFallAsleep else { return }
        let peers = try await controller.peers(of: machine)
        guard peers.allSatisfy({ $0.allowsSleep(at: vm.clock.now()) }) else { return }
        try await controller.sleep([machine] + peers)
        vm.post(Reconcile())
    }

    /// Nil counts as activity.
    private func sample(_ machine: VirtualMachine, _ run: ActiveRun) async -> IdleMeter.Sample? {
        guard run.member == nil, !run.state.isPaused, let session = run.servingSession else { return nil }
        do {
            let (busy, probing) = try await withWorkDeadline(.seconds(5), "reading the VM's CPU time") {
                () -> (Duration, Duration) in
                let usage = session.hello.abilities.contains(.figures) ? try await session.usage() : nil
                if let busy = usage?.busyMilliseconds {
                    return (.milliseconds(busy), .milliseconds(usage?.probeMilliseconds ?? 0))
                }
                // An older agent does not report it.
                return (try await (run.vmm as? any MeasuredVMM)?.figures().cpuTime ?? .zero, .zero)
            }
            let wasContacted = try await controller.takeContact(with: machine)
            return IdleMeter.Sample(
                at: vm.clock.uptime(), cpu: busy, bytes: 0, visits: visits.count(vm.id), probing: probing,
                wasContacted: wasContacted)
        } catch {
            vm.logger.debug("cannot measure the VM's activity", metadata: ["error": "\(error)"])
            return nil
        }
    }

    /// Stores it coarsely while the VM is in use, and exactly once that has ended.
    private func storeActivity(_ machine: VirtualMachine, idleFor idle: Duration, limit: Duration) async throws {
        let used = vm.clock.now().advanced(by: .zero - idle)
        let resolution = idle > .zero ? .milliseconds(500) : limit / 4
        if let stored = machine.status.lastActivity, used.since(stored) < resolution { return }
        try await vm.store.recordProgress { $0.lastActivity = used }
    }

    private func reportObstacle(_ machine: VirtualMachine, _ run: ActiveRun) async throws {
        guard run.member != nil else { return try await vm.clearCondition(.idle, current: machine) }
        try await vm.setCondition(
            .idle, .no, reason: "SharedKernel", "it cannot sleep while it shares its kernel", current: machine)
    }
}
