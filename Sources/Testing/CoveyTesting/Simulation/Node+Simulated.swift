package import CoveyModel

extension Node {
    /// A node record with a working QEMU driver, whose CPUs and memory may be reserved once.
    package static func simulated(
        _ name: String, id: NodeID, cpus: Int = 8, memory: ByteCount = .gibibytes(8), labels: [String: String] = [:]
    ) -> Node {
        var node = Node(
            metadata: Metadata(
                id: id, name: name, tenant: Tenant.standard.description, labels: labels,
                createdAt: Timestamp(milliseconds: 0)),
            status: NodeStatus(
                instance: InstanceID(random: 1), architecture: .amd64, kernelRelease: "6.1", cpus: cpus, memory: memory,
                version: CoveyVersion.current,
                drivers: [DriverFacts(driver: .qemu, available: true, accelerators: [.tcg])]))
        node.spec.overcommit = Overcommit(cpu: 1, memory: 1)
        node.status.features = ClusterFeature.supported
        return node
    }
}
