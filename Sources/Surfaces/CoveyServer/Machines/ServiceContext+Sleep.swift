internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension ServiceContext {
    /// Wakes a VM that sleeps for being idle, for a verb that needs its guest, and returns it as it is then. If it does
    /// not come back, the verb meets it as it is.
    func awake(_ machine: VirtualMachine) async throws -> VirtualMachine {
        guard machine.isDormant, machine.spec.sleeps || machine.spec.wanted == .running else { return machine }
        let woken = try await repositories.machines.updateSpec(machine.metadata.id) { [now = repositories.now()] in
            if $0.sleeps { $0.wake(at: now) }
        }.machine
        do {
            return try await withWorkDeadline(.seconds(20), "waking vm \(machine.metadata.name)") {
                try await self.wait(for: woken) { now in
                    guard now.spec.wanted == .running else { return true }
                    guard now.status.observedStart >= now.spec.startRequest else { return false }
                    return now.status.phase == .failed || now.status.suspended == nil && now.isReady
                }
            }
        } catch let error as CoveyError where error.code == .deadline {
            return try await repositories.machines.get(machine.metadata.id)
        }
    }
}
