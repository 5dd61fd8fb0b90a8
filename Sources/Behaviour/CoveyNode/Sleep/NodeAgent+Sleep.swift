package import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension NodeAgent {
    /// Runs a session with a VM, which counts as its use, and wakes it first if it sleeps.
    package func visiting<T>(_ machine: VirtualMachine, _ body: () async throws -> T) async throws -> T {
        // The visit begins before the record is read, and the worker looks for visits after it has stored a sleep.
        try await visits.during(machine.metadata.id) {
            if machine.spec.maySleep { try await wake(machine) }
            return try await body()
        }
    }

    /// The same for a short request, which does not put off an idle stop.
    package func whileAwake<T>(_ machine: VirtualMachine, _ body: () async throws -> T) async throws -> T {
        machine.spec.maySleep ? try await visiting(machine, body) : try await body()
    }

    /// Has a VM without a VMM read its record, since the next resync may omit it and a watch may lose an event.
    @Sendable func reconcileIfDown(_ id: MachineID) {
        guard let vm = worker(id)?.vm, vm.slot.presence == .none else { return }
        vm.store.expire()
        vm.post(Reconcile())
    }

    /// Returns when the worker has called the suspend off, or has begun the next run.
    private func wake(_ machine: VirtualMachine) async throws {
        let vm = try await runningWorker(machine.metadata.id).vm
        if !machine.spec.isAsleep { reconcileIfDown(vm.id) }
        let name = machine.metadata.name
        let limit = node.settings.readyLimit + machine.saveLimit
        _ = try await vm.slot.changes.wait(limit, "waking vm \(name)", clock: WorkClock()) { [self] () -> Bool? in
            let now = try await services.machines.get(vm.id)
            guard now.spec.hold == nil else { return true }
            guard now.spec.isAsleep else {
                return now.spec.wanted != .running || now.status.observedStart >= now.spec.startRequest ? true : nil
            }
            // A suspend that a user has asked for is not called off.
            if now.spec.sleeps || now.status.isDown {
                try await services.sleep.wake(now)
                reconcileIfDown(vm.id)
            }
            return nil
        }
    }
}
