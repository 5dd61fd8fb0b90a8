internal import CoveyModel
internal import CoveyRepositories
internal import CoveyVMM

/// Under a CPU quota, limits all of a VMM's threads together to the VM's CPUs, so that its I/O counts too.
struct CPULimitHook: PrestartHook {
    let tenants: Tenants

    func prestart(_ launch: inout Launch) async throws {
        guard try await tenants.quota(of: launch.machine.metadata.tenant)[.cpus] != nil else { return }
        launch.plan.cpuLimit = Double(launch.plan.cpus)
    }
}
