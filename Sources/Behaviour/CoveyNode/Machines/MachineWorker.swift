internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// The mailbox loop of one VM.
///
/// The worker, its hooks and its jobs are not `Sendable`: one task owns them all, so their steps never interleave.
struct MachineWorker {
    /// A VM that needs more actions continues with its next message.
    private static let actionsPerTurn = 8

    let vm: MachineContext
    let hooks: Hooks
    let runner: RunSupervisor
    let recovery: Recovery
    let actions: MachineActions
    let handover: Handover

    /// Serves a VM's mailbox until the VM is deleted or rebound, or the task is cancelled. A running VMM is left running.
    ///
    /// A VM at rest has no worker. Its next message creates one.
    static func serve(_ vm: MachineContext, makeWorker: @escaping @Sendable () -> MachineWorker) async {
        for await _ in vm.mailbox.rings {
            vm.slot.update { $0.isResting = false }
            // A task keeps its deepest stack until it ends, so each worker gets its own.
            async let rests = makeWorker().run()
            guard await rests else { break }
            vm.slot.update { $0.isResting = true }
        }
        vm.alarms.cancel()
    }

    /// Returns true when the VM is at rest, and false when it needs no worker again.
    private func run() async -> Bool {
        var rings = vm.mailbox.rings.makeAsyncIterator()
        repeat {
            if Task.isCancelled { break }
            do {
                if let machine = try await turn(), mayRest(machine) { return true }
            } catch is FaultInjected {
                break
            } catch is CancellationError {
                break
            } catch is MachineRebound {
                vm.logger.notice("VM is bound to another node; no longer managing it")
                vm.slot.update { $0.isGone = true }
                vm.slot.changes.notify()
            } catch {
                vm.logger.error("VM worker failed", metadata: ["error": "\(error)"])
                if vm.run == nil { vm.slot.update { $0.needsRecovery = true } }
                vm.alarms.wake(after: .seconds(5))
            }
        } while await vm.slot.state.isGone ? false : rings.next() != nil
        vm.alarms.cancel()
        await hooks.cancelJobs()
        let vmm = vm.run?.vmm
        await vm.slot.release()
        await vmm?.detach()
        if let vmm, vm.slot.state.isGone { await handover.finish(vmm.handle.runGeneration) }
        return false
    }

    /// Whether a new worker would know all that this one does.
    private func mayRest(_ machine: VirtualMachine) -> Bool {
        machine.isAtRest(at: vm.clock.now()) && vm.slot.presence == .none && !vm.slot.state.needsRecovery
            && !vm.alarms.isSet && !hooks.isBusy
    }

    /// Returns the VM as it was last read; nil if it is gone.
    private func turn() async throws -> VirtualMachine? {
        defer {
            vm.store.expire()
            vm.slot.changes.notify()
        }
        try await recovery.recoverIfNeeded()
        vm.alarms.beginTurn()
        try await deliverMessages()
        try await recovery.retryAdoption()
        for hook in hooks.preplan { try await hook.preplan() }
        for _ in 0..<Self.actionsPerTurn {
            guard !vm.slot.state.isGone, let machine = try await load() else { return nil }
            guard try await actions.perform(plan(machine), on: machine) else { break }
        }
        guard !vm.slot.state.isGone, var machine = try await load() else { return nil }
        if try await runner.completeHandshake(of: machine), let changed = try await load() { machine = changed }
        for hook in hooks.progress {
            if try await hook.advance(machine), let changed = try await load() { machine = changed }
        }
        for hook in hooks.reconcile { try await hook.reconcile(machine) }
        vm.alarms.endTurn()
        return machine
    }

    /// Delivers all waiting messages, even if some fail. Errors: the first failure.
    private func deliverMessages() async throws {
        var failure: (any Error)?
        var retried: [Envelope] = []
        let envelopes = vm.mailbox.take()
        // The record must be no older than the messages.
        vm.store.expire()
        for envelope in envelopes where envelope.generation == nil || envelope.generation == vm.run?.generation {
            do {
                try await runner.handle(envelope.message)
                for hook in hooks.message { try await hook.handle(envelope.message) }
            } catch let error where !error.stopsWorker {
                if envelope.message.isRetried && CoveyError.wrapping(error).isOutage { retried.append(envelope) }
                failure = failure ?? error
            }
        }
        vm.mailbox.putBack(retried)
        if let failure { throw failure }
    }

    private func load() async throws -> VirtualMachine? {
        let machine = try await ifFound { try await vm.store.current() }
        if machine == nil { vm.slot.update { $0.isGone = true } }
        return machine
    }

    private func plan(_ machine: VirtualMachine) -> MachineAction {
        var action = MachinePlanner(backoff: vm.settings.backoff)
            .next(
                machine.spec, machine.status, presence: vm.slot.presence, now: vm.clock.now(),
                leavesTrash: machine.leavesTrash)
        for hook in hooks.plan { action = hook.adjust(action, for: machine) }
        return vm.run?.state.constrain(action, machine.spec) ?? action
    }
}

extension Error {
    /// Whether it must reach the mailbox loop instead of being reported as a failure of the VM.
    var stopsWorker: Bool { self is FaultInjected || self is CancellationError || self is MachineRebound }
}
