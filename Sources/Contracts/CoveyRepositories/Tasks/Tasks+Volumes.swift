package import CoveyModel

extension Tasks {
    /// A tenant's tasks whose VMs mount a volume, including those that have no VM at the moment.
    package func list(_ tenant: Tenant, mounting volume: VolumeID) async throws -> [BatchTask] {
        try await ResourceTable<BatchTask>(core: core).list(tenant, mention: "\(volume)").items.filter { task in
            task.spec.machine.volumes.contains { $0.volumeID == volume }
        }
    }
}
