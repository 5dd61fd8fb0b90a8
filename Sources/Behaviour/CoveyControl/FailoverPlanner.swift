package import CoveyModel

/// Decides when a silent node is fenced, and when its HA VMs may start elsewhere. It has no clock and does no I/O.
///
/// It counts every wait from its own first sight of a record, so a new or a second controller is always safe.
package struct FailoverPlanner: Sendable {
    /// A node with HA VMs that is silent or fenced.
    package struct Suspect: Sendable {
        /// The node.
        package var node: NodeID
        /// Its terms, and their revision.
        package var terms: (value: FenceTerms, revision: Int64)
        /// The revision of its fencing, and whether an operator has confirmed that it is off.
        package var mark: (revision: Int64, isConfirmed: Bool)?

        /// Puts the parts together.
        package init(_ node: NodeID, terms: (FenceTerms, Int64), mark: (Int64, Bool)?) {
            (self.node, self.terms, self.mark) = (node, terms, mark)
        }
    }

    /// What to do now.
    package struct Plan: Sendable {
        /// The node whose epoch is to be raised.
        package var fence: NodeID?
        /// The nodes whose HA VMs are certainly dead.
        package var evacuate: [NodeID] = []
        /// Whether so many nodes are silent that none is fenced or evacuated yet.
        package var isBraking = false
        /// When time alone changes the plan.
        package var wake: Duration?

        fileprivate mutating func hasPassed(_ instant: Duration, at now: Duration) -> Bool {
            if now < instant { wake = min(wake ?? instant, instant) }
            return now >= instant
        }
    }

    /// How long a guard may take to kill its VMs.
    package static let killLimit = Duration.seconds(2)
    /// How much faster this clock may run than a node's.
    package static let drift = 1.06
    /// How long the silence of most nodes is taken for a fault of the network or the store.
    package static let brake = Duration.seconds(300)
    /// The least time between two fencings.
    package static let spacing = Duration.seconds(5)

    private struct Sighting: Hashable {
        let node: NodeID
        let revision: Int64
    }

    private var firstSeen: [Sighting: Duration] = [:]
    private var marked: Set<NodeID> = []
    /// When each node that is still silent was first seen without its mark.
    private var returnedAt: [NodeID: Duration] = [:]
    private var brakingSince: Duration?
    private var brakeEnded: Duration?
    private var lastFence: Duration?

    /// A planner that has seen nothing.
    package init() {}

    /// - Parameter now: A monotonic instant after the suspects were read.
    package mutating func plan(_ suspects: [Suspect], silent: Int, of nodes: Int, at now: Duration) -> Plan {
        var (plan, seen) = (Plan(), [Sighting: Duration]())
        let isMassFailure = silent >= 3 && silent * 2 > nodes
        if brakingSince != nil, !isMassFailure { brakeEnded = now }
        brakingSince = isMassFailure ? brakingSince ?? now : nil
        returnedAt = suspects.reduce(into: [:]) { $0[$1.node] = marked.contains($1.node) ? now : returnedAt[$1.node] }
        marked = Set(suspects.filter { $0.mark != nil }.map(\.node))
        for suspect in suspects {
            func since(_ revision: Int64) -> Duration {
                let sighting = Sighting(node: suspect.node, revision: revision)
                seen[sighting] = firstSeen[sighting] ?? now
                return firstSeen[sighting] ?? now
            }
            let terms = suspect.terms.value
            let holdEnd = since(suspect.terms.revision) + terms.hold * Self.drift
            if suspect.mark?.isConfirmed == true {
                plan.evacuate.append(suspect.node)
                continue
            }
            // Nodes neither fall silent nor return together. So the brake also holds for one that was fenced just before
            // it applied, and the last ones get their timeout to return.
            let isBraking = brakingSince.map { !plan.hasPassed($0 + Self.brake, at: now) } ?? false
            let mayAct = !isBraking && (brakeEnded.map { plan.hasPassed($0 + terms.timeout, at: now) } ?? true)
            if isBraking { plan.isBraking = true }
            if let mark = suspect.mark {
                let dead = max(since(mark.revision) + terms.timeout * Self.drift, holdEnd) + Self.killLimit * Self.drift
                if mayAct, plan.hasPassed(dead, at: now) { plan.evacuate.append(suspect.node) }
            } else if let returned = returnedAt[suspect.node], !plan.hasPassed(returned + terms.timeout, at: now) {
                // A daemon that returns deletes its mark before it has a presence lease.
                continue
            } else if mayAct, plan.hasPassed(max(holdEnd, lastFence.map { $0 + Self.spacing } ?? now), at: now) {
                (plan.fence, lastFence) = (suspect.node, now)
            }
        }
        firstSeen = seen
        return plan
    }
}
