internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// Applies a container's ``Confinement`` to each process that the agent starts for it. ADR 104 has the design.
final class WorkloadConfinement {
    private let options: Confinement
    private let startsConfined: Bool
    private let workload: MemberGroup
    private let devices: ConfinedDevices

    /// Nil for a workload without a cgroup of its own, which the host gives to every one that can be confined.
    init?(_ configuration: GuestConfiguration) {
        guard configuration.limits != nil, let workload = MemberGroup.workload else { return nil }
        let options: Confinement = configuration.runtime?.confinement ?? Confinement()
        self.options = options
        self.workload = workload
        startsConfined = configuration.startsConfined
        devices = ConfinedDevices(options)
    }

    /// Whether a process that starts now gets more limits than `no_new_privs` and those of its cgroup.
    var isActive: Bool { !options.privileged && (startsConfined || MemberGroup.firstHasNeighbours) }

    /// - Parameter isPrivileged: Whether it keeps all capabilities. Its devices and paths are the container's all the same.
    func apply(to process: inout Spawn, isPrivileged: Bool) throws(LaunchFailure) {
        process.noNewPrivileges = options.noNewPrivileges
        // A member in another's PID namespace has no main process that would have placed it.
        if process.group == nil, !workload.isFrozen, !workload.isDivided { process.group = workload }
        guard isActive else { return }
        if !isPrivileged { process.capabilities = options.capabilities }
        process.filtersCalls = !options.allowsAllSystemCalls && !isPrivileged
        do throws(SystemError) {
            process.group = try group(insteadOf: process.group)
            // The namespace of a workload that started confined is covered already.
            if !startsConfined || process.namespace == nil { process.cover = try cover() }
        } catch {
            throw LaunchFailure(
                125, "cannot confine the container: \(error); use a kernel with CONFIG_CGROUP_BPF, or --privileged")
        }
    }

    private func group(insteadOf placed: MemberGroup?) throws(SystemError) -> MemberGroup {
        // A fork's hooks run while the workload is frozen.
        if workload.isFrozen { return try devices.limit(MemberGroup(path: "\(workload.path)/../hooks")) }
        // The processes that it started while it was alone keep their devices.
        guard startsConfined else { return try devices.limit(workload.child("covey.confined")) }
        try devices.limit(workload)
        return placed ?? workload
    }

    private func cover() throws(SystemError) -> Spawn.Cover {
        let masked: [String] = options.replacesPaths ? [] : Confinement.defaultMaskedPaths
        let readOnly: [String] = options.replacesPaths ? [] : Confinement.defaultReadOnlyPaths
        return Spawn.Cover(
            devices: try devices.directory(), maskedPaths: masked + options.maskedPaths,
            readOnlyPaths: readOnly + options.readOnlyPaths)
    }
}
