package import CoveyModel

/// From what is declared and what is there to what is done.
package struct StackPlan: Hashable, Sendable {
    /// What is done, in this order.
    package let steps: [StackStep]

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

    /// Plans. Errors: ``ErrorCode/conflict`` for what another stack made, and for what cannot be changed where nothing
    /// may be replaced; ``ErrorCode/invalid`` for a disk or volume that would shrink; ``ErrorCode/notFound`` for a
    /// service's lost volume, which would be created empty.
    package init(_ stack: Stack, there: [StackResource], _ permissions: Permissions = Permissions()) throws(CoveyError)
    {
        var steps: [StackStep] = []
        for declared in stack.resources {
            let existing = there.first { $0.kind == declared.kind && $0.name == declared.name }
            if existing == nil, declared.kind == .volumes,
                let user = there.first(where: { $0.neededVolumes.contains(declared.name) })
            {
                throw CoveyError.volumeIsGone(declared.name, service: user.name)
            }
            steps.append(try Self.step(declared, existing, stack.name, permissions))
        }
        if permissions.prunes {
            for kind in StackKind.allCases.reversed() where kind != .images && kind != .volumes {
                for existing in there where existing.kind == kind && existing.stack == stack.name {
                    let isDeclared = stack.resources.contains { $0.kind == kind && $0.name == existing.name }
                    if isDeclared { continue }
                    steps.append(StackStep(action: .remove, resource: existing, there: existing, differences: []))
                }
            }
        }
        self.steps = steps
    }

    /// Whether all is as declared.
    package var isDone: Bool { steps.allSatisfy { $0.action == .keep } }

    private static func step(
        _ declared: StackResource, _ existing: StackResource?, _ stack: String, _ permissions: Permissions
    ) throws(CoveyError) -> StackStep {
        let what = "\(declared.kind.singular) \(declared.name)"
        try declared.keepingSchedule(of: existing).checkSchedule()
        guard let existing else {
            return StackStep(action: .create, resource: declared, there: nil, differences: [])
        }
        if let other = existing.stack, other != stack {
            throw CoveyError(
                .conflict, "\(what) belongs to the stack \(other)",
                remedy: "use another name, or remove it from that stack first")
        }
        // That an image is there is all that is asked: what it was made from may have moved on since.
        if declared.kind == .images {
            return StackStep(action: .keep, resource: declared, there: existing, differences: [])
        }
        let differences = declared.differences(from: existing)
        for difference in differences { try checkGrowth(difference, of: what) }
        let fixed = differences.filter(\.isFixed)
        guard !fixed.isEmpty else {
            return StackStep(
                action: differences.isEmpty ? .keep : .change, resource: declared, there: existing,
                differences: differences)
        }
        guard permissions.replaces, declared.kind == .machines else {
            let fields = fixed.map {
                "\($0.field) (\($0.from?.shown ?? "none"), declared \($0.to == .unset ? "none" : $0.to.shown))"
            }
            throw CoveyError(
                .conflict, "\(what) cannot change its \(fields.joined(separator: ", "))",
                remedy: declared.kind == .machines
                    ? "use --replace to recreate it from its image; its root disk will be lost"
                    : "remove it first, or give it another name")
        }
        return StackStep(action: .replace, resource: declared, there: existing, differences: differences)
    }

    private static func checkGrowth(_ difference: StackStep.Difference, of what: String) throws(CoveyError) {
        guard ["disk", "size"].contains(difference.field), case .text(let from)? = difference.from,
            case .text(let to) = difference.to, let old = ByteCount(from), let new = ByteCount(to),
            new.bytes < old.bytes
        else { return }
        throw CoveyError(
            .invalid, "the \(difference.field) of \(what) is \(from) and cannot shrink to \(to)",
            remedy: "declare \(from) or more")
    }
}
