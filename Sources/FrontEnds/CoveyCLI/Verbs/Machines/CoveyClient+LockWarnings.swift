internal import CoveyClient
internal import CoveyModel

extension CoveyClient {
    /// Says so if a VM that is starting writes to host files that another VM writes to.
    func warnOfSeparateLocks(_ machine: VirtualMachine) async {
        guard machine.spec.wanted == .running else { return }
        // The VM starts in any case, and then has the same warning as a condition.
        for warning in (try? await machines.lockWarnings(for: machine)) ?? [] {
            Standard.error("covey: warning: \(warning)\n")
        }
    }
}
