package import CoveyModel

extension ReplicatedService {
    /// A new service with the default settings.
    package static func simulated(
        _ name: String, of machine: MachineSpec, replicas: Int = 1, in tenant: Tenant = .standard
    ) -> ReplicatedService {
        let id = ServiceID(high: 1, low: .random(in: 1 ... .max))
        return ReplicatedService(
            metadata: Metadata(id: id, name: name, tenant: "\(tenant)", createdAt: Timestamp(milliseconds: 0)),
            spec: ServiceSpec(replicas: replicas, current: ServiceVersion(number: 1, machine: machine)),
            status: ServiceStatus())
    }
}

extension MachineStatus {
    /// Makes it that of a VM that runs and is ready.
    package mutating func simulateReady() {
        phase = .running
        conditions.set(Condition(type: .ready, state: .yes, reason: "", message: "", since: Timestamp(milliseconds: 0)))
    }
}
