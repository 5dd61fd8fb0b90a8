internal import CoveyClient
internal import CoveyModel

/// Waits for the effects of a command that no operation covers, so that the next line of a script can rely on them.
///
/// The command itself has succeeded by then, so a deadline or a lost daemon is a warning and not an error.
struct EffectWait: Sendable {
    let client: CoveyClient
    private static let limit = Duration.seconds(60)

    /// Waits until the run that `machine` was in has ended, and with `--rm` until the VM is deleted.
    ///
    /// - Returns: The VM afterwards; nil if it is gone or its state is unknown.
    @discardableResult
    func runEnded(_ machine: VirtualMachine) async throws -> VirtualMachine? {
        try await wait(machine, "stopped") { EffectWait.hasEnded(machine, now: $0) }
    }

    /// Whether the run that `before` was in, or was about to start, is over.
    static func hasEnded(_ before: VirtualMachine, now: VirtualMachine) -> Bool {
        if now.status.phase == .stopped || now.status.phase == .failed {
            let isRemoved = now.spec.removeWhenStopped && !now.spec.protected && now.status.runGeneration > 0
            return !isRemoved || now.willRunAgain
        }
        let isLaterRun = now.status.runGeneration > max(1, before.status.runGeneration)
        return isLaterRun && (now.status.exitCode == nil || now.status.restarts > before.status.restarts)
    }

    /// Waits until a VM that is being deleted has released its name, volumes and ports.
    func deleted(_ machine: VirtualMachine) async throws { _ = try await wait(machine, "deleted") { _ in false } }

    /// The VM as it is after an operation; as it was if it has been deleted since.
    func current(_ machine: VirtualMachine) async throws -> VirtualMachine {
        do {
            return try await client.machine(machine.metadata.id.description)
        } catch let error as CoveyError where error.code == .notFound { return machine }
    }

    private func wait(
        _ machine: VirtualMachine, _ state: String, until holds: @escaping @Sendable (VirtualMachine) -> Bool
    ) async throws -> VirtualMachine? {
        do {
            return try await client.waitForMachine(machine.metadata.id, within: EffectWait.limit, until: holds)
        } catch let error as CoveyError where error.code == .deadline || error.code == .unavailable {
            Standard.error("warning: vm \(machine.metadata.name) may not be \(state) yet: \(error.message)\n")
            return nil
        }
    }
}

extension VirtualMachine {
    /// Whether a VM that is down is suspended, or is waiting for a start, a restart or its host.
    var willRunAgain: Bool {
        if status.suspended != nil { return true }
        guard spec.wanted != .stopped else { return false }
        if spec.hold != nil || status.observedStart < spec.startRequest || status.observedRestart < spec.restartRequest
        {
            return true
        }
        guard let end = status.lastEnd else { return false }
        if end == .rebooted || end == .hostDown { return true }
        return spec.restart.restarts(after: end, exitCode: status.exitCode, restarts: status.restarts)
    }
}
