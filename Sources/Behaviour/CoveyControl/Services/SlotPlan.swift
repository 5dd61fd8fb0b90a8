internal import CoveyModel

/// Decides which replicas are created, and which begin to leave.
///
/// It creates none beyond one more than the wanted count, and replaces ready replicas one at a time.
/// Only a proven replica takes the place of a ready one, whatever their versions: an unproven one may still crash.
struct SlotPlan {
    let replicas: [ReplicaView]
    private(set) var actions: [ServiceAction] = []
    /// A new replica whose disks must be copied to another node before the next old one gives up its own copy.
    private(set) var unprotected: ReplicaView?
    private let spec: ServiceSpec
    /// How many replicas may still be created. Those on silent nodes do not count.
    private var room: Int
    /// The ready replicas that wait for their turn to be replaced.
    private var queue: [ReplicaView] = []

    init(_ spec: ServiceSpec, _ replicas: [ReplicaView]) {
        self.spec = spec
        self.replicas = replicas
        room = spec.replicas + 1 - replicas.count { !$0.isSilent }
        let bySlot = Dictionary(grouping: replicas, by: \.slot)
        for slot in (0..<spec.replicas).map({ $0 + 1 }) { plan(slot, bySlot[slot] ?? []) }
        scaleDown()
        if actions.isEmpty, !hasDepartures { replaceNext() }
    }

    var active: [ReplicaView] { replicas.filter(\.isActive) }
    var hasDepartures: Bool { replicas.contains { !$0.isActive && !$0.isSilent } }

    /// How many wanted slots have a proven replica of the current version.
    var provenSlots: Int {
        Set(replicas.filter { $0.isProven && !$0.isOutdated && $0.slot <= spec.replicas }.map(\.slot)).count
    }

    var isComplete: Bool { provenSlots == spec.replicas }

    private mutating func plan(_ slot: Int, _ all: [ReplicaView]) {
        let members = all.filter(\.isActive).sorted { $0.rank < $1.rank }
        if let broken = members.first(where: { $0.isBroken && !$0.isOnHold }) { return withdraw(broken) }
        if let keeper = members.first(where: { !$0.needsSuccessor }) {
            for other in members where other.id != keeper.id {
                // A silent replica may return before the keeper is ready.
                let isUseless = !other.isReady && !other.isSilent && !keeper.isSilent
                if keeper.isProven || isUseless { withdraw(other) }
            }
            return
        }
        guard !members.contains(where: \.isOnHold) else { return }
        let reachable = members.filter { !$0.isSilent }
        guard let old = reachable.first else {
            if !all.contains(where: { $0.hasData || !$0.isSilent && stopsFirst($0) }) { create(slot) }
            return
        }
        if reachable.count > 1 {
            for other in reachable.dropFirst() where old.isProven || !other.isReady { withdraw(other) }
        } else if old.isReady {
            queue.append(old)
        } else {
            actions.append(.makeRoom(old.id, slot: slot))
        }
    }

    /// A surplus replica that can stand in for one that is not proven stays until that is.
    private mutating func scaleDown() {
        let serving = Set(replicas.filter { $0.isProven && $0.slot <= spec.replicas }.map(\.slot))
        var missing = spec.replicas - serving.count
        for replica in active where replica.slot > spec.replicas {
            if missing > 0, replica.isReady, !replica.isDisplaced, !stopsFirst(replica) {
                if replica.isProven { missing -= 1 }
            } else {
                withdraw(replica)
            }
        }
    }

    private mutating func replaceNext() {
        let wanted = active.filter { $0.slot <= spec.replicas }
        let reachable = wanted.filter { !$0.isSilent }
        guard Set(reachable.map(\.slot)).count == reachable.count else { return }
        if let evicted = queue.first(where: \.isDisplaced) { return create(evicted.slot) }
        guard let old = queue.first, reachable.allSatisfy({ $0.needsSuccessor || $0.isProven }) else { return }
        // If the old one has no copy either, the cluster cannot make any, and waiting would not help.
        if old.isProtected {
            unprotected = reachable.first {
                !$0.needsSuccessor && $0.machine.spec.replicationInterval != nil && !$0.isProtected
            }
            guard unprotected == nil else { return }
        }
        if !stopsFirst(old) {
            create(old.slot)
        } else if wanted.count(where: { $0.isProven || $0.id == old.id }) == spec.replicas {
            actions.append(.makeRoom(old.id, slot: old.slot))
        }
    }

    private func stopsFirst(_ replica: ReplicaView) -> Bool {
        replica.machine.spec.obstacleToOverlap != nil || spec.current.machine.obstacleToOverlap != nil
    }

    private mutating func create(_ slot: Int) {
        guard room > 0 else { return }
        room -= 1
        actions.append(.create(slot: slot))
    }

    private mutating func withdraw(_ replica: ReplicaView) { actions.append(.advance(replica.id, to: .withdrawing)) }
}
