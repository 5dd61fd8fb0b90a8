package import CoveyModel

/// From what is declared and what is there to what is done.
package struct StackPlan: Hashable, Sendable {
    /// What is done, in this order.
    package var steps: [StackStep]
    /// Whether the stack has a service once the plan is done.
    package let leavesServices: Bool
    /// What was last applied, to the resources that still exist.
    private let last: AppliedValues

    /// How far a plan may go.
    package struct Permissions: Hashable, Sendable {
        /// Whether what the stack made and does not declare any more is removed; volumes never are.
        package var prunes: Bool
        /// Whether a machine is made anew where it must be; its disk begins from its image.
        package var replaces: Bool

        /// Puts the parts together.
        package init(prunes: Bool = false, replaces: Bool = false) {
            self.prunes = prunes
            self.replaces = replaces
        }
    }

    /// Plans. Errors: ``ErrorCode/conflict`` for what another stack made, for what cannot be changed where nothing may
    /// be replaced, and for what cannot be removed; ``ErrorCode/invalid`` for a disk or volume that would shrink,
    /// and for a backup schedule that is incomplete or has wrong names;
    /// ``ErrorCode/notFound`` for a service's lost volume, which would be created empty.
    package init(
        _ stack: Stack, there: [StackResource], applied: AppliedStack = AppliedStack(),
        _ permissions: Permissions = Permissions()
    ) throws(CoveyError) {
        let planner = StackPlanner(stack, there: there, applied: applied, replaces: permissions.replaces)
        var steps: [StackStep] = []
        for declared in stack.resources where declared.kind != .stack { steps.append(try planner.step(for: declared)) }
        if permissions.prunes {
            let declared = Set(stack.resources.map(\.id))
            for kind in StackKind.allCases.reversed() where kind != .images && kind != .volumes {
                for existing in there
                where existing.kind == kind && existing.stack == stack.name && !declared.contains(existing.id) {
                    try Self.checkRemoval(of: existing, after: steps, among: there)
                    steps.append(StackStep(action: .remove, resource: existing, there: existing, differences: []))
                }
            }
        }
        // The stack's schedule comes last, since it needs the members.
        if let whole = stack.schedule(after: applied.values) { steps.append(try planner.step(for: whole)) }
        let schedules: StackSchedules = StackSchedules(stack, there: there, steps: steps)
        steps = try schedules.checked()
        leavesServices = schedules.membersAfter.contains { $0.kind == .services }
        self.steps = try StackOrder(stack, there: there, isCluster: applied.isCluster).arrange(steps)
        let present = Set(there.map(\.id) + [StackResource(.stack, stack.name).id])
        var last = applied.values
        last.resources = last.resources.filter { present.contains($0.key) }
        self.last = last
    }

    /// Whether all is as declared.
    package var isDone: Bool { steps.allSatisfy { $0.action == .keep } }

    /// What is to be stored. A resource whose step is not done has the entries of both files, since it may have either.
    ///
    /// - Parameter isDone: Whether the resource of a step has got all of its changes.
    package func applied(where isDone: (StackStep) -> Bool) -> AppliedValues {
        var values = last
        for step in steps where !step.isPartial {
            let id = step.resource.id
            if step.action == .keep || isDone(step) {
                let isGone: Bool = step.action == .remove || step.resource.kind == .stack && step.applied.isEmpty
                values.resources[id] = isGone ? nil : step.applied
            } else if step.action != .remove {
                var keys = step.applied.merging(values.resources[id] ?? [:]) { Set($0 + $1).sorted() }
                if step.restarts { keys[StackMerge.Mark.restart] = [] }
                if step.differences.contains(where: { $0.field == "ttl" }) { keys[StackMerge.Mark.ttl] = [] }
                values.resources[id] = keys
            }
        }
        return values
    }

    private static func checkRemoval(of resource: StackResource, after steps: [StackStep], among there: [StackResource])
        throws(CoveyError)
    {
        let name = resource.name
        if resource.fields["protected"] == .flag(true) {
            throw CoveyError(
                .conflict, "vm \(name) is protected against deletion",
                remedy: "remove the protection first: covey vm protect --off \(name)")
        }
        guard resource.kind == .networks else { return }
        let planned = Set(steps.map(\.resource.id))
        let remaining =
            steps.map { ($0.resource.name, $0.outcome) }
            + there.filter { !planned.contains($0.id) }.map { ($0.name, $0.fields) }
        for (user, fields) in remaining {
            guard case .list(let items)? = fields?["networks"],
                items.contains(where: { NetworkAttachment($0)?.network == name })
            else { continue }
            throw CoveyError(
                .conflict, "network \(name) cannot be pruned, since \(user) is on it",
                remedy: "declare the network again, or take \(user) off it")
        }
    }
}

extension AppliedValues {
    /// The same once every VM has had the restart and the time to live that it was owed.
    package var withoutRestarts: AppliedValues {
        var values = self
        let marks: [String] = [StackMerge.Mark.restart, StackMerge.Mark.ttl]
        values.resources = resources.mapValues { $0.filter { !marks.contains($0.key) } }
        return values
    }
}
