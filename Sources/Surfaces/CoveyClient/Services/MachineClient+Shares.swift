package import CoveyModel

extension MachineClient {
    /// What to tell a user before a job starts that will write to a host path from another kernel than a running VM.
    ///
    /// It compares the paths as they were written. The node knows more, and sets ``Condition/separateLocks``.
    package func lockWarnings(for machine: VirtualMachine) async throws -> [String] {
        func written(_ vm: VirtualMachine) -> [[Substring]] {
            vm.spec.shares.filter(vm.needsLocks).map { $0.hostPath.split(separator: "/") }
        }
        let own = written(machine)
        guard !own.isEmpty, machine.spec.isJob else { return [] }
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

    /// What to tell a user before a container starts that reads volumes of several VMs. The node decides, and sets
    /// ``Condition/volumeCopies``.
    package func copyWarnings(for machine: VirtualMachine) async throws -> [String] {
        let mounts = machine.spec.declaredVolumes
        guard machine.spec.mayReadCopies, mounts.count > 1, mounts.contains(where: \.readOnly) else { return [] }
        let running = try await list().filter { $0.isUp && machine.spec.mayShareKernel(with: $0.spec) }
        func kernels(using mount: VolumeMount) -> [String] {
            running.filter { other in
                other.spec.volumes.contains { $0.volumeID == mount.volumeID && !($0.readOnly && mount.readOnly) }
            }.map { $0.status.sharedKernel?.reason ?? "\($0.metadata.id)" }
        }
        let joined = Set(mounts.filter { !$0.readOnly }.flatMap(kernels))
        guard Set(mounts.flatMap(kernels)).count > 1, joined.count < 2 else { return [] }
        let names = mounts.filter { !joined.isSuperset(of: kernels(using: $0)) }.map(\.volume).joined(separator: ", ")
        return [
            "it gets copies of \(names) as they are at its start, and will not see later changes: "
                + "the containers that write to its volumes run in separate VMs"
        ]
    }
}
