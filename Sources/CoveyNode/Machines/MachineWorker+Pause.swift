internal import CoveyGuestProtocol
package import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Stopping a machine's CPUs, and letting them go on.
extension MachineWorker {
    /// How long a VMM may take for it.
    private static let limit = Duration.seconds(10)

    /// Stops the CPUs. One that cannot is said, and the machine is wanted to run again. Returns that there may be more.
    func pause(_ machine: VirtualMachine) async throws -> Bool {
        guard let active = run else { return false }
        do {
            guard let vmm = active.vmm as? any PausableVMM else {
                throw CoveyError(
                    .unsupported, "machines of the driver \(active.vmm.handle.driver.rawValue) cannot be paused",
                    remedy: "stop it, or make it with another --driver", resource: .init("vm", machine.metadata.name))
            }
            try await withDeadline(Self.limit, "stopping the CPUs") { try await vmm.pause() }
        } catch is CancellationError {
            throw CancellationError()
        } catch {
            return try await refusePause(CoveyError.wrapping(error))
        }
        note(paused: true)
        try host.faults.reach("pause.stopped")
        try await move(to: .paused)
        return true
    }

    /// Lets the CPUs go on, and sets the guest's clock, which stood still with them.
    func unpause(_ machine: VirtualMachine) async throws -> Bool {
        guard let active = run else { return false }
        let now = host.clock.uptime()
        try await withDeadline(Self.limit, "letting the CPUs go on") { try await active.vmm.resume() }
        note(paused: false)
        if active.resumedAt == nil, machine.status.needsIdentity {
            // One that waited in a pool runs for the first time: its time to become ready begins.
            run?.resumedAt = now
            run?.stoodStill = .zero
        }
        if let session = active.session, session.hello.abilities.contains(.clock) {
            run?.waking?.cancel()
            run?.waking = Task { [logger, clock = host.clock] in
                do {
                    try await withDeadline(Self.limit, "setting the guest's clock") {
                        try await session.setClock(clock.now())
                    }
                } catch {
                    logger.info("the guest's clock was not set after a pause", metadata: ["error": "\(error)"])
                }
            }
        }
        try await move(to: .running)
        return true
    }

    /// The CPUs stand still, or go.
    func note(paused: Bool) {
        guard let active = run else { return }
        let now = host.clock.uptime()
        if paused, active.pausedAt == nil { run?.pausedAt = now }
        if !paused, let since = active.pausedAt {
            run?.stoodStill += now - since
            run?.pausedAt = nil
        }
        run?.paused = paused
        link?.pause(paused)
    }

    /// Errors: ``ErrorCode/conflict`` where the machine is paused, since it could not answer.
    func checkAwake() async throws {
        guard let active = run, active.paused, active.stopping == nil else { return }
        let machine = try await host.repositories.machines.get(id)
        guard machine.spec.wanted == .paused else { return }
        throw CoveyError(
            .conflict, "vm \(machine.metadata.name) is paused",
            remedy: MachinePhase.paused.wayToRun(machine.metadata.name),
            resource: ResourceReference("vm", machine.metadata.name), retryable: false)
    }

    private func refusePause(_ error: CoveyError) async throws -> Bool {
        logger.warning("not paused", metadata: ["error": "\(error)"])
        run?.pauseRefused = error
        // The news of who asked may still be on its way.
        let known = try await host.repositories.operations.listUnfinished(node: host.node, target: "\(id)").items
        for operation in known where operations[operation.metadata.id] == nil { try await take(operation) }
        _ = try await host.repositories.machines.updateSpec(id) { spec in
            if spec.wanted == .paused { spec.wanted = .running }
        }
        return true
    }
}

extension NodeAgent {
    /// Errors: ``ErrorCode/conflict`` where a machine is paused.
    package func checkAwake(_ machine: MachineID) async throws { try await worker(machine)?.checkAwake() }
}
