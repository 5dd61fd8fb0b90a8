package import CoveyModel

extension MachineClient {
    /// What to tell a user before a VM starts that will write to a host path from another kernel than a running VM.
    ///
    /// It compares the paths as they were written. The node knows more, and sets ``Condition/separateLocks``.
    package func lockWarnings(for machine: VirtualMachine) async throws -> [String] {
        func written(_ vm: VirtualMachine) -> [[Substring]] {
            vm.spec.shares.filter { !$0.readOnly }.map { $0.hostPath.split(separator: "/") }
        }
        let own = written(machine)
        guard !own.isEmpty else { return [] }
        let writers = try await list().filter { other in
            other.isUp && other.metadata.id != machine.metadata.id && other.status.node == machine.status.node
                && written(other).contains { path in own.contains { $0.starts(with: path) || path.starts(with: $0) } }
        }
        let kernels = Set(writers.map { $0.status.sharedKernel?.reason ?? "\($0.metadata.id)" })
        guard kernels.count > 1 || writers.contains(where: { !machine.spec.mayShareKernel(with: $0.spec) }) else {
            return []
        }
        let names = ([machine] + writers).map(\.metadata.name).joined(separator: ", ")
        return [
            "\(names) write to the same host files from different VMs: locks do not span them, so a database there can lose data"
        ]
    }
}
