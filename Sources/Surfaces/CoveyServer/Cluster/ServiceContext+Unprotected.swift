internal import CoveyModel
internal import CoveyRepositories

extension ServiceContext {
    /// A warning for each HA VM that could not fail over. Those that the caller may not read are only counted.
    func unprotectedMachines() async throws -> [String] {
        let machines = try await repositories.machines.list().items.filter(\.spec.isHighlyAvailable)
        var (warnings, hidden) = ([String](), 0)
        for machine in try await shown(machines) {
            guard let reason = machine.whyUnprotected else { continue }
            let tenant = try Tenant(machine.metadata.tenant)
            if Caller.acting.may(Permission(.vm, .read), in: tenant) {
                let name = tenant == .standard ? machine.metadata.name : "\(tenant)/\(machine.metadata.name)"
                warnings.append("vm \(name) is unprotected: \(reason)")
            } else {
                hidden += 1
            }
        }
        return warnings.sorted() + (hidden == 0 ? [] : ["unprotected VMs of other tenants: \(hidden)"])
    }

    /// A warning for each volume whose replica or backups have ended with a VM, if the caller may read it.
    func unprotectedVolumes() async throws -> [String] {
        let volumes = try await repositories.volumes.list().items.filter {
            $0.status.replication != nil || $0.status.backups != nil
        }
        guard !volumes.isEmpty else { return [] }
        let machines = try await repositories.machines.list().items
        var warnings: [String] = []
        for volume in volumes {
            let tenant = try Tenant(volume.metadata.tenant)
            guard Caller.acting.may(Permission(.volume, .read), in: tenant) else { continue }
            let name = tenant == .standard ? volume.metadata.name : "\(tenant)/\(volume.metadata.name)"
            if let reason = volume.whyUnreplicated(among: machines) {
                warnings.append("volume \(name) is unprotected: \(reason)")
            }
            if volume.isBackupOverdue(at: repositories.now(), among: machines) {
                warnings.append("volume \(name) has writes that no backup has, and no VM that follows its schedule")
            }
        }
        return warnings.sorted()
    }
}
