internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging

extension ActiveRun {
    /// Asks the guest to shut down, in the background. A failure is only logged, because the stop has a deadline.
    func shutDownGuest(grace: Duration, on vm: MachineContext) {
        let (session, isPaused) = (session, state.isPaused)
        let thaw = isFrozenForPause ? GuestGoingOn(clock: vm.clock.now(), seed: vm.node.makeSeed()) : nil
        isFrozenForPause = false
        spawn { [vmm, link, clock = vm.clock, logger = vm.logger] in
            do {
                try await withDeadline(max(grace, RunStateMachine.killLimit), "shutting down the guest") {
                    if isPaused { try await vmm.resume() }
                    if let session {
                        if let thaw, grace > .zero { try await session.goOn(thaw) }
                        try await session.shutdown(.powerOff, grace: grace)
                    } else if grace > .zero {
                        // An adopted or resumed guest is about to connect. Only its agent knows the stop timeout.
                        try await clock.sleep(min(grace / 2, .seconds(2)))
                        if link.session == nil { try await vmm.powerDown() }
                    }
                }
            } catch {
                logger.info("guest did not accept the shutdown request", metadata: ["error": "\(error)"])
            }
        }
    }

    /// Sends a pending stop to a guest that was unreachable when the stop began.
    func repeatShutdown(on vm: MachineContext) {
        guard let stop = state.stop, stop.mode != .powerOff else { return }
        let left = stop.mode == .graceful ? stop.deadline - vm.clock.uptime() : .zero
        shutDownGuest(grace: max(left, .zero), on: vm)
    }

    /// Frees a worker that waits for a slow guest while a kill or a deletion is due, by closing the guest's session.
    func interruptIfDue(for machine: VirtualMachine, clock: NodeClock) {
        let spec = machine.spec
        guard spec.deleting || spec.forceStop && spec.wanted == .stopped,
            case let mode = spec.ending(machine.status, leavesTrash: machine.leavesTrash), mode != .graceful
        else { return }
        spawn {
            do { try await clock.sleep(.seconds(3)) } catch { return }
            if self.state.stop.map({ $0.mode < mode }) ?? true { await self.link.session?.close() }
        }
    }
}

extension GuestSession {
    /// Writes the guest's cached data to its disks, so that they are complete without its memory. Older agents cannot.
    func flushIfSupported(within limit: Duration) async throws {
        guard hello.abilities.contains(.flush) else { return }
        try await withWorkDeadline(limit, "flushing the guest's disks") { try await self.flush(within: limit * 2) }
    }
}
