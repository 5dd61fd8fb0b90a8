internal import CoveyModel

/// Follows each volume that was reported as replicated, whichever VM has it, until a fault may have cost a copy.
struct CopyCheck {
    /// The node of each such volume.
    private var nodes: [VolumeID: NodeID] = [:]

    /// The volumes that must survive the loss of a host.
    func volumes(on host: String, in records: Records) -> [String] {
        records.volumes.filter { records.host(nodes[$0.metadata.id]) == host }.map(\.metadata.name)
    }

    mutating func forget(_ volume: VolumeID) { nodes[volume] = nil }

    /// - Parameter faulty: The hosts that have had a fault since the last call.
    mutating func run(_ records: Records, after old: Records, faulty: Set<String>, files: () -> HostFiles)
        throws(Violation)
    {
        // An operator has ended the replication, or has given the volume to a VM without it.
        for machine in records.machines where machine.spec.replicationInterval == nil {
            let before = old.machines.first { $0.metadata.id == machine.metadata.id }
            guard before?.spec.replicationInterval != nil || !machine.spec.claimsAtStart else { continue }
            for id in machine.spec.volumeIDs { nodes[id] = nil }
        }
        for machine in records.machines where machine.isReplicated && faulty.isEmpty {
            for id in machine.spec.volumeIDs { nodes[id] = machine.status.node }
        }
        nodes = nodes.reduce(into: [:]) { kept, entry in
            guard let volume = records.volumes.first(where: { $0.metadata.id == entry.key }), !volume.spec.deleting,
                let host = records.host(volume.status.node)
            else { return }
            // A fault of its own host leaves the other copy, until the volume moves there.
            if faulty.isEmpty || faulty == [host] && volume.status.node == entry.value {
                kept[entry.key] = volume.status.node
            }
        }
        guard !nodes.isEmpty else { return }
        let files = files()
        for volume in records.volumes where nodes[volume.metadata.id] != nil {
            let holders = records.members.filter { files.hasCopy(of: volume.metadata.id, on: $0) }
            guard holders.count < 2 else { continue }
            throw Violation(.keepsReplica, "volume \(volume.metadata.name) was replicated, and is only on \(holders)")
        }
    }
}
