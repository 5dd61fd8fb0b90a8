internal import CoveyModel

/// Looks at each VM that has changed its node without a crash.
struct MoveCheck {
    /// The nodes whose drain has succeeded, and that are still cordoned.
    var drained: Set<String> = []

    mutating func run(_ records: Records, after old: Records, crashed: Set<String>) throws(Violation) {
        drained.formIntersection(records.nodes.filter(\.spec.cordoned).map(\.metadata.name))
        for machine in records.machines {
            let name = machine.metadata.name
            guard let before = old.machine(name), before.metadata.id == machine.metadata.id,
                let source = old.host(before.status.node),
                let target = records.host(machine.status.node), source != target, crashed.isEmpty
            else { continue }
            if drained.contains(target) { throw Violation(.drainIsComplete, "vm \(name) has arrived on \(target)") }
            if before.replica != nil, machine.spec.replicationInterval != nil, machine.replica == nil {
                throw Violation(.keepsReplica, "vm \(name) has no replica after its move from \(source) to \(target)")
            }
        }
    }
}
