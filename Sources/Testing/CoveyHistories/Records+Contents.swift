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

    /// The names of all that a command can create or delete.
    var names: Set<String> {
        let disks = machines.map(\.metadata.name) + volumes.map(\.metadata.name) + snapshots.map(\.metadata.name)
        return Set(disks + images.map(\.metadata.name) + kernels.map(\.metadata.name) + secrets)
    }

    /// The ids of the VMs, volumes and snapshots.
    var dataIDs: Set<String> {
        let disks = machines.map(\.metadata.id.description) + volumes.map(\.metadata.id.description)
        return Set(disks + snapshots.map(\.metadata.id.description))
    }

    /// The VMs and services that need a volume, and are not being deleted.
    func users(ofVolume id: String) -> Set<String> {
        func uses(_ spec: MachineSpec) -> Bool { spec.volumeIDs.contains { "\($0)" == id } }
        let machines = machines.filter { !$0.spec.deleting && uses($0.spec) }.map { "vm \($0.metadata.name)" }
        let services = services.filter { !$0.spec.deleting && uses($0.spec.current.machine) }
        return Set(machines + services.map { "service \($0.metadata.name)" })
    }

    /// The VMs and volumes that a stack has created.
    func belongings(of stack: String) -> [String] {
        let owned = machines.filter { $0.metadata.labels.stackName == stack }
        let anonymous = owned.flatMap(\.spec.declaredVolumes).filter(\.anonymous).map(\.volume)
        return owned.map(\.metadata.name) + anonymous
            + volumes.filter { $0.metadata.labels.stackName == stack }.map(\.metadata.name)
    }

    /// What a command names for removal.
    func removed(by effect: Step.Effect) -> [String] {
        switch effect {
        case .deletes(let name): [name]
        case .removesStack(let stack): belongings(of: stack)
        default: []
        }
    }

    /// The VMs and volumes of the copies that have a TTL, or that it is removing.
    var expiring: [String] {
        stackRecords.filter { $0.spec.fork?.expiresAt != nil }.flatMap { belongings(of: $0.metadata.name) }
    }

    /// What the cluster may delete without a further command.
    var expendable: Set<String> {
        var names = Set(expiring)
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
