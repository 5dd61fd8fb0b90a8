package import CoveyModel

extension BatchTask {
    /// The VM of its next attempt, as far as the scheduler looks at it.
    package var plannedMachine: VirtualMachine {
        let id = MachineID(high: metadata.id.high, low: metadata.id.low)
        return VirtualMachine(
            metadata: Metadata(id: id, name: metadata.name, tenant: metadata.tenant, createdAt: metadata.createdAt),
            spec: spec.machine, status: MachineStatus())
    }
}

extension ClusterView {
    /// The view in which a node without an overcommit policy has the default one. Otherwise it would get the whole queue.
    package var limitedForTasks: ClusterView {
        var view = self
        for index in members.indices where members[index].node.spec.overcommit == nil {
            view.members[index].node.spec.overcommit = .clusterDefault
            // The policy does not bind VMs there, so one sparse disk must not take all of its capacity.
            guard let size = members[index].node.status.disk else { continue }
            for (held, reservation) in members[index].reservations.enumerated() {
                view.members[index].reservations[held].resources.disk = min(reservation.resources.disk, size)
            }
        }
        return view
    }

    /// The view in which every node is up and empty, and takes VMs.
    package var atBest: ClusterView {
        var view = self
        for index in members.indices {
            (view.members[index].isPresent, view.members[index].reservations) = (true, [])
            view.members[index].node.spec.cordoned = false
            view.members[index].node.status.conditions.clear(.schedulable)
        }
        return view
    }
}
