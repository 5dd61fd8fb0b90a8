internal import CoveyModel
internal import CoveyNetwork

/// The interfaces of a node's VMs, and what the host is to do for each.
struct LocalInterfaces {
    /// Of the VMs that have a run.
    var carried: [MachineID: [HostedInterface]] = [:]
    /// Of every VM of this node: their names are answered also when they do not run.
    var named: [MachineID: [HostedInterface]] = [:]
    /// VMs whose guests still have the addresses of the one that they were copied from.
    var apart: Set<MachineID> = []
    var multiQueue: [MachineID: Bool] = [:]
    /// VMs from the request of their sleep until their guests run again.
    private var sleeping: Set<MachineID> = []
    /// Those of them whose run has ended since.
    private var stoodInFor: Set<MachineID> = []

    /// For ``NetworkState/interfaces``.
    var hosted: [HostedInterface] {
        carried.sorted { $0.key < $1.key }.flatMap { id, interfaces in
            interfaces.map { interface in
                var interface = interface
                interface.isApart = apart.contains(id)
                interface.isMultiQueue = multiQueue[id] == true
                return interface
            }
        }
    }

    /// For ``NetworkState/sleepers``.
    var sleepers: [HostedInterface] { stoodInFor.sorted().flatMap { named[$0] ?? [] } }

    /// What DNS knows of a VM.
    func records(of id: MachineID) -> [HostedInterface]? {
        carried[id] ?? (sleeping.contains(id) ? named[id] : named[id]?.map(\.withoutAliases))
    }

    /// Returns the interfaces that a VM's run had.
    mutating func release(_ id: MachineID) -> [HostedInterface] {
        apart.remove(id)
        multiQueue[id] = nil
        if sleeping.contains(id) { stoodInFor.insert(id) }
        return carried.removeValue(forKey: id) ?? []
    }

    /// Returns whether that changes ``sleepers``.
    @discardableResult
    mutating func setSleeping(_ isSleeping: Bool, _ id: MachineID) -> Bool {
        guard isSleeping else {
            sleeping.remove(id)
            return stoodInFor.remove(id) != nil
        }
        sleeping.insert(id)
        return carried[id] == nil && stoodInFor.insert(id).inserted
    }
}
