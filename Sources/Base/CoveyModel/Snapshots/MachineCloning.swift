/// A machine that another one was made from.
package struct MachineSource: Hashable, Codable, Sendable {
    /// The machine.
    package var machine: MachineID
    /// Its name at that time.
    package var name: String

    /// Names a machine.
    package init(machine: MachineID, name: String) {
        self.machine = machine
        self.name = name
    }
}

/// What a copy of a machine is to be.
package struct MachineClone: Hashable, Sendable {
    /// What is wanted of it: stopped, with the source's image, size, program and policies; on the same networks, with
    /// addresses and MAC addresses of its own.
    @Boxed package var spec: MachineSpec
    /// What it does not get of the source, a sentence each.
    package var left: [String]

    /// The copy of a machine.
    ///
    /// A port of the host leads to one machine, and a volume is written to by one: ports are left out, and volumes but
    /// those that are only read. A folder of the host is served with the rights of the caller who shared it.
    package init(of source: VirtualMachine, copiesVolumes: Bool = false) {
        let name = source.metadata.name
        var spec = source.spec
        spec.claimAll()
        spec.runtime?.dockerSocket = nil
        spec.runtime?.kernelSharing = nil
        SpecField.dropForCopy(from: &spec)
        spec.placement = spec.placement?.inherited
        spec.source = MachineSource(machine: source.metadata.id, name: name)
        spec.networks = source.spec.networks.map {
            NetworkAttachment(network: $0.network, networkID: $0.networkID)
        }
        var left: [String] = []
        if !spec.ports.isEmpty {
            let ports = spec.ports.map(\.description).joined(separator: ", ")
            left.append("published \(spec.ports.count == 1 ? "port" : "ports") \(ports) of vm \(name)")
        }
        spec.ports = []
        left += spec.clusterPorts.map { "cluster port \($0) of vm \(name)" }
        spec.clusterPorts = []
        for mount in spec.volumes where !mount.readOnly && !copiesVolumes {
            left.append("volume \(mount.volume), which vm \(name) mounts read-write")
        }
        spec.volumes.removeAll { !$0.readOnly || $0.leaving }
        for folder in spec.shares { left.append("shared directory \(folder.hostPath) of vm \(name)") }
        spec.shares = []
        if source.spec.expiresAt != nil { left.append("the time to live of vm \(name)") }
        if source.spec.runtime?.dockerSocket != nil { left.append("the Docker socket of vm \(name)") }
        if spec.scratch != nil { left.append("the contents of the scratch disk") }
        self.spec = spec
        self.left = left
    }

    /// Errors: ``ErrorCode/unsupported`` if a clone would lack data that the VM keeps in a volume.
    package static func requireNoWritableVolume(of source: VirtualMachine) throws(CoveyError) {
        guard let volume = source.spec.declaredVolumes.first(where: { !$0.readOnly && !$0.leaving })?.volume else {
            return
        }
        let name = source.metadata.name
        throw CoveyError(
            .unsupported, "vm \(name) writes to volume \(volume), which its clone would lack",
            remedy: "add --without-volumes, and attach a copy to the clone: covey volume snapshot \(volume) COPY",
            resource: ResourceReference("vm", name))
    }

    /// Errors: ``ErrorCode/conflict`` where the machine's disk is in use or on its way out.
    package static func check(_ source: VirtualMachine) throws(CoveyError) {
        let name = source.metadata.name
        let resource = ResourceReference("vm", name)
        guard !source.spec.deleting else {
            throw CoveyError(.conflict, "vm \(name) is being deleted", resource: resource)
        }
        let phase = source.status.phase
        guard phase.holdsNothing, phase != .pending || source.spec.wanted == .stopped else {
            throw CoveyError(
                .conflict, "vm \(name) is \(phase.rawValue); its disk can only be copied while it is stopped",
                remedy: "stop it first: covey vm stop \(name)", resource: resource)
        }
        try source.require(.idleCopy)
        try source.checkDiskIsWhole()
    }
}

extension Metadata<VirtualMachine> {
    /// Which stack declares a resource: nobody declared its copies.
    package static var stackLabel: String { "covey.stack" }

    /// The labels of a copy, which belongs to no stack or Compose project.
    package var copiedLabels: [String: String] { labels.withoutOwners }
}

extension [String: String] {
    /// These labels without those that make a resource part of a stack, a service or a Compose project.
    package var withoutOwners: [String: String] {
        let owners = [Metadata<VirtualMachine>.stackLabel, ReplicatedService.label]
        return filter { !owners.contains($0.key) && !$0.key.hasPrefix("com.docker.compose.") }
    }
}
