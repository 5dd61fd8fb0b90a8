internal import CoveyModel

/// The nodes by position, with their load in a flat array that a decision scans quickly.
struct NodeTable: Sendable {
    struct Load: Sendable {
        var free: Resources
        var machines: Int
        /// The free share of its CPUs or memory, whichever is smaller; of the host's own where there is no limit.
        var freeShare = 0.0
        /// Orders the nodes by their newest VM.
        var lastPlaced = 0.0
        let cost: Double
    }

    private(set) var members: [ClusterView.Member]
    private(set) var loads: [Load]
    let ids: [NodeID]
    let index: [NodeID: Int]
    private var holders: [ImageID: [Int]] = [:]
    private var placed = 0.0

    init(_ view: ClusterView) {
        members = view.members
        ids = members.map(\.node.metadata.id)
        index = Dictionary(zip(ids, ids.indices)) { first, _ in first }
        loads = members.map { member in
            Load(
                free: member.node.capacity - member.reserved, machines: member.reservations.count,
                cost: member.node.metadata.labels[Node.costLabel].flatMap { Double($0) } ?? .infinity)
        }
        for (position, member) in members.enumerated() {
            updateShare(position)
            for image in Set(member.reservations.compactMap(\.image)) { holders[image, default: []].append(position) }
        }
        // VM ids sort by their creation time.
        let newest = members.enumerated().compactMap { position, member in
            member.reservations.map(\.machine).max().map { ($0, position) }
        }
        for (_, position) in newest.sorted(by: <) { markPlaced(position) }
    }

    func hasSlot(_ position: Int, for demand: Demand) -> Bool {
        demand.boundTo != nil || loads[position].machines < Node.machineLimit
    }

    /// Whether each node has the VM's image.
    func holders(of demand: Demand) -> [Bool] {
        var found = [Bool](repeating: false, count: ids.count)
        for position in demand.reservation.image.flatMap({ holders[$0] }) ?? [] { found[position] = true }
        if let position = demand.imageOwner.flatMap({ index[$0] }) { found[position] = true }
        return found
    }

    mutating func reserve(_ demand: Demand, on position: Int) {
        loads[position].free -= demand.need
        updateShare(position)
        guard demand.boundTo == nil else { return }
        loads[position].machines += 1
        markPlaced(position)
        let reservations = members[position].reservations
        if let image = demand.reservation.image, !reservations.contains(where: { $0.image == image }) {
            holders[image, default: []].append(position)
        }
        // It is not preemptible before the store has it; a queue in order of priority would not try to.
        var assumed = demand.reservation
        assumed.placement?.preemptible = false
        members[position].reservations.append(assumed)
    }

    /// Returns the reservation that the VM had there.
    mutating func replace(_ machine: MachineID, with new: Reservation?, on position: Int) -> Reservation? {
        let offset = members[position].reservations.firstIndex { $0.machine == machine }
        let old = offset.map { members[position].reservations.remove(at: $0) }
        if let new { members[position].reservations.insert(new, at: offset ?? members[position].reservations.count) }
        if old == nil, new != nil { markPlaced(position) }
        loads[position].free = loads[position].free + (old?.resources ?? .zero) - (new?.resources ?? .zero)
        loads[position].machines = members[position].reservations.count
        updateShare(position)
        for case let image? in old?.image == new?.image ? [] : [old?.image, new?.image] {
            holders[image]?.removeAll { $0 == position }
            if members[position].reservations.contains(where: { $0.image == image }) {
                holders[image, default: []].append(position)
            }
            if holders[image]?.isEmpty == true { holders[image] = nil }
        }
        return old
    }

    mutating func evict(_ victims: [MachineID], on position: Int) {
        for (offset, reservation) in members[position].reservations.enumerated()
        where victims.contains(reservation.machine) {
            members[position].reservations[offset].isEvicted = true
        }
    }

    private mutating func markPlaced(_ position: Int) {
        placed += 1
        loads[position].lastPlaced = placed
    }

    private mutating func updateShare(_ position: Int) {
        let node = members[position].node
        let (capacity, free) = (node.capacity, loads[position].free)
        let used = capacity - free
        let cpus = node.spec.overcommit?.cpu == nil ? node.status.cpus : capacity.cpus
        let memory = node.spec.overcommit?.memory == nil ? node.status.memory : capacity.memory
        loads[position].freeShare =
            1 - max(Double(used.cpus) / Double(max(cpus, 1)), Double(used.memory.bytes) / Double(max(memory.bytes, 1)))
    }
}
