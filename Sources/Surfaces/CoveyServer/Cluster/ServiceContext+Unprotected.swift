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
}
