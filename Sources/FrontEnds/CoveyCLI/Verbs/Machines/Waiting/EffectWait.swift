internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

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
            Standard.error("warning: vm \(machine.metadata.name) may not be \(state) yet: \(error.message)\n")
            return nil
        }
    }
}
