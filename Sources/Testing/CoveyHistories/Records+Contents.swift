internal import CoveyModel

extension Records {
    /// The VMs, volumes and snapshots of a node.
    func held(by node: String) -> [String] {
        machines(on: node).map(\.metadata.name)
            + volumes.filter { host($0.status.node) == node && !$0.spec.deleting }.map(\.metadata.name)
            + snapshots.filter { host($0.status.node) == node && !$0.spec.deleting }.map(\.metadata.name)
    }

    /// The VMs of a node that are not being deleted.
    func machines(on node: String) -> [VirtualMachine] {
        machines.filter { host($0.status.node) == node && !$0.spec.deleting }
    }

    /// The snapshots that a schedule has taken, and the volumes that were created for one VM.
    var byproducts: [String] {
        snapshots.filter { $0.metadata.labels[SnapshotSchedule.label] != nil }.map(\.metadata.name)
            + machines.flatMap(\.spec.volumes).filter(\.anonymous).map(\.volume)
    }

    /// What the cluster may delete without a further command.
    var expendable: Set<String> {
        var names: Set<String> = []
        for machine in machines {
            let spec = machine.spec
            let expires = spec.expiresAt != nil && spec.isDeletedAtExpiry
            if spec.deleting || spec.pool != nil || !spec.protected && (expires || spec.removeWhenStopped) {
                names.insert(machine.metadata.name)
            }
            if spec.removeWhenStopped { names.formUnion(spec.volumes.filter(\.anonymous).map(\.volume)) }
            guard spec.snapshots != nil else { continue }
            let taken = snapshots.filter { $0.metadata.labels[SnapshotSchedule.label] == "\(machine.metadata.id)" }
            names.formUnion(taken.map(\.metadata.name))
        }
        names.formUnion(volumes.filter(\.spec.deleting).map(\.metadata.name))
        return names.union(snapshots.filter(\.spec.deleting).map(\.metadata.name))
    }
}
