/// Lets a VM run in one kernel with those that it shares a writable mount or a namespace with.
/// Property names are stored and printed keys.
package struct KernelSharing: Hashable, Codable, Sendable {
    /// The uid of its creator, which the daemon sets.
    package var owner: UInt32 = 0
    /// The VM whose network namespace it joins.
    package var network: MachineID?
    /// The VM whose IPC namespace and `/dev/shm` it joins.
    package var ipc: MachineID?
    /// The VM whose PID namespace it joins.
    package var pid: MachineID?
    /// The copy of a stack that it belongs to, which the daemon sets. It shares a kernel only within that.
    package var scope: String?
    /// Whether it is a job that nothing is expected to join. Without mounts, it then shares its boot template's memory.
    @FalseWhenAbsent package var isTransient: Bool = false

    /// With namespaces of its own.
    package init() {}

    /// The VMs that must be running when it starts.
    package var targets: Set<MachineID> { Set([network, ipc, pid].compactMap(\.self)) }
}

extension MachineSpec {
    /// Nil for a VM that always has a kernel of its own. An HA VM does, because fencing kills its VMM.
    package var kernelSharing: KernelSharing? { isHighlyAvailable || task != nil ? nil : runtime?.kernelSharing }

    /// Whether two VMs of one tenant may run in one kernel.
    package func mayShareKernel(with other: MachineSpec) -> Bool {
        kernelSharing != nil && kernelSharing?.owner == other.kernelSharing?.owner
            && kernelSharing?.scope == other.kernelSharing?.scope
    }
}

extension MachineStatus {
    /// Whether a VM's networks can be changed now. A running one gets interfaces as the members of a shared kernel do.
    package func allowsNetworkChange(of spec: MachineSpec) -> Bool {
        guard spec.kernelSharing?.network == nil else { return false }
        guard phase == .running || spec.sleeps else { return phase.holdsNothing }
        return driver == .qemu && spec.kernelSharing != nil
    }

    /// See ``Condition/sharedKernel``.
    package var sharedKernel: Condition? { conditions.first { $0.type == .sharedKernel } }
}

extension VirtualMachine {
    /// Errors: ``ErrorCode/unsupported`` while it runs in a shared kernel, whose memory is not its own.
    package func checkOwnKernel(for purpose: String) throws(CoveyError) {
        guard let shared = status.sharedKernel else { return }
        throw CoveyError(
            .unsupported, "vm \(metadata.name) needs a kernel of its own for \(purpose), but \(shared.message)",
            remedy: "stop the other containers and restart it, or copy its disks with covey backup create",
            resource: ResourceReference("vm", metadata.name))
    }
}
