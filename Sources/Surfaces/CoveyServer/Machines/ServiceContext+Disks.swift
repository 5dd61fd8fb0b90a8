internal import CoveyModel
internal import CoveyRepositories

extension ServiceContext {
    /// Refuses disks that exceed the capacity of a node, or of every node (nil), even if it were empty. A node without
    /// an overcommit policy has the default one. Errors: ``ErrorCode/exhausted``.
    func checkDisks(of spec: MachineSpec, on target: NodeID?) async throws {
        let needed = Resources(spec, isRunning: false).disk
        guard needed > .defaultRootDisk else { return }
        let nodes = try await repositories.nodes.list().items.filter { target == nil || $0.metadata.id == target }
        let capacities = nodes.map { node in
            var node = node
            node.spec.overcommit = node.spec.overcommit ?? .clusterDefault
            return node.capacity.disk
        }
        guard let largest = capacities.max(), needed > largest else { return }
        throw CoveyError(
            .exhausted, "no node can hold disks of \(needed.rounded); the limit is \(largest.rounded)",
            remedy: "ask for less, or raise the limit with covey node set --overcommit disk=N", retryable: false)
    }

    /// Checks a new size of a VM's root disk.
    func checkResize(of machine: VirtualMachine, to size: ByteCount) async throws {
        var spec = machine.spec
        let hasDisk = machine.status.runGeneration > 0 || spec.source != nil || spec.origin != nil
        // The disk would keep the default size, and be charged for less.
        if hasDisk, spec.disk == nil, size < .defaultRootDisk {
            throw CoveyError(
                .invalid, "the root disk of vm \(machine.metadata.name) cannot shrink to \(size)",
                remedy: "use --disk \(ByteCount.defaultRootDisk) or more, or create a new VM")
        }
        guard size != spec.disk else { return }
        spec.disk = size
        try await checkDisks(of: spec, on: machine.status.node)
    }
}
