internal import CoveyAPI
internal import CoveyModel

extension MachineValidation {
    /// Sets when a machine ends, starts and counts as well; its expiry is set where it is made.
    /// Errors: ``ErrorCode/invalid`` naming the field.
    func setLife(of spec: inout MachineSpec, _ request: MachineRequest) throws(CoveyError) {
        try request.health?.probe.check()
        spec.health = request.health
        if let ttl = request.ttl { try MachineLife.check(ttl: ttl) }
        if let idle = request.idleStop {
            try MachineLife.check(idleStop: idle)
            spec.idleStopMilliseconds = idle.wholeMilliseconds
        }
        spec.startAtBoot = request.startAtBoot
        spec.onHostShutdown = request.onHostShutdown
        guard spec.removeWhenStopped, spec.startAtBoot else { return }
        throw CoveyError(
            .invalid, "a VM that is removed when it stops cannot start at boot",
            remedy: "omit --rm or --start-at-boot")
    }
}
