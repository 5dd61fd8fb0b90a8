internal import CoveyModel
internal import CoveyRepositories
internal import CoveyVMM

/// Limits all of a VMM's threads together: to the VM's CPU limit or, under a CPU quota, to its CPUs.
struct CPULimitHook: PrestartHook {
    let tenants: Tenants

    func prestart(_ launch: inout Launch) async throws {
        if let limit = launch.machine.spec.cpuLimit, limit.cpus <= launch.plan.cpus {
            launch.plan.cpuLimit = Double(limit.millis) / 1000
            launch.plan.requiresCPULimit = true
            return
        }
        guard try await tenants.quota(of: launch.machine.metadata.tenant)[.cpus] != nil else { return }
        launch.plan.cpuLimit = Double(launch.plan.cpus)
    }
}
