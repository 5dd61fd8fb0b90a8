internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// Waits for the effects of a command that no operation covers, so that the next line of a script can rely on them.
struct EffectWait: Sendable {
    let client: CoveyClient
    /// Whether the effect is what the command was asked for. Otherwise its exit code is a guest's, and a deadline or
    /// a lost daemon is a warning.
    var isRequired: Bool = false
    private static let limit = Duration.seconds(60)

    /// Waits until the run that `machine` was in has ended, and with `--rm` until the VM is deleted.
    ///
    /// - Returns: The VM afterwards; nil if it is gone or its state is unknown.
    @discardableResult
    func runEnded(_ machine: VirtualMachine) async throws -> VirtualMachine? {
        try await wait(machine, "stopped") { $0.hasEndedRun(of: machine) }
    }

    /// Waits until a VM that is being deleted has released its name, volumes and ports.
    func deleted(_ machine: VirtualMachine) async throws { _ = try await wait(machine, "deleted") { _ in false } }

    /// The VM as it is after an operation; as it was if it has been deleted since.
    func current(_ machine: VirtualMachine) async throws -> VirtualMachine {
        do {
            return try await client.machines.get(machine.metadata.id.description)
        } catch let error as CoveyError where error.code == .notFound { return machine }
    }

    private func wait(
        _ machine: VirtualMachine, _ state: String, until holds: @escaping @Sendable (VirtualMachine) -> Bool
    ) async throws -> VirtualMachine? {
        do {
            return try await client.machines.wait(
                machine.metadata.id, within: WorkClock.stretched(EffectWait.limit), until: holds)
        } catch let error as CoveyError where error.code == .deadline || error.code == .unavailable {
            let doubt = "vm \(machine.metadata.name) may not be \(state) yet"
            if isRequired { throw error.with(context: doubt) }
            Standard.error("warning: \(doubt): \(error.message)\n")
            return nil
        }
    }
}
