internal import CoveyModel

/// Checks the backup schedules of a plan against the members and shares that the stack has after it.
struct StackSchedules {
    private static let scopeKeys: [String] = ["backupInclude", "backupExclude"]

    private let stack: Stack
    private let steps: [StackStep]
    private let membersBefore: [StackResource]
    let membersAfter: [StackResource]

    init(_ stack: Stack, there: [StackResource], steps: [StackStep]) {
        let planned: Set<String> = Set(steps.map(\.resource.id))
        let before: [StackResource] = there.filter {
            $0.kind.isWorkload && ($0.stack == stack.name || planned.contains($0.id))
        }
        let changed: [StackResource] = steps.filter(\.resource.kind.isWorkload).compactMap { step in
            step.outcome.map { StackResource(step.resource.kind, step.resource.name, $0) }
        }
        self.stack = stack
        self.steps = steps
        membersBefore = before
        membersAfter = changed + before.filter { !planned.contains($0.id) }
    }

    /// The steps with their shares. Errors: ``ErrorCode/invalid``.
    func checked() throws(CoveyError) -> [StackStep] {
        var result: [StackStep] = steps
        for index in result.indices where result[index].action != .remove {
            let resource: StackResource = result[index].resource
            do { try check(&result[index]) } catch {
                throw error.with(context: "\(resource.kind.singular) \(resource.name)")
            }
        }
        return result
    }

    private func check(_ step: inout StackStep) throws(CoveyError) {
        let scheduled: StackResource = step.resource.keepingSchedule(of: step.there)
        guard scheduled.backupInterval != nil else { return }
        let declared: StackResource =
            stack.resources.first { $0.id == scheduled.id } ?? StackResource(scheduled.kind, scheduled.name)
        step.shares = shares(of: scheduled, among: membersAfter)
        try checkNames(of: declared, in: step.shares)
        dropStaleNames(of: &step, scheduled: scheduled)
        if step.newSchedule != nil {
            try step.resource.keepingSchedule(of: step.there).backupScope.check()
            try step.requireNames(of: step.shares)
        } else if declared.backupInterval != nil, step.there?.backupNeedsNames == false {
            let before: [SharedFolder] = shares(of: scheduled, among: membersBefore)
            try step.requireNames(of: step.shares.filter { !before.contains($0) })
        }
        guard scheduled.kind == .stack else { return }
        if membersAfter.isEmpty, step.there?.backupInterval == nil || step.setsDrills {
            throw CoveyError(
                .invalid, "it has no VM or service to back up", remedy: "declare one, or remove backupEvery")
        }
        if let check = scheduled.drillCheck, step.setsDrills || declared.drillCheck != nil {
            try checkPlace(of: check)
        }
    }

    private func shares(of resource: StackResource, among members: [StackResource]) -> [SharedFolder] {
        let own: [StackResource] = members.filter { resource.kind == .stack || $0.id == resource.id }
        return own.flatMap { $0.items("shares") }.compactMap { SharedFolder($0) }
    }

    private func checkNames(of declared: StackResource, in shares: [SharedFolder]) throws(CoveyError) {
        let paths: [String] = Set(shares.map(\.plainHostPath)).sorted()
        for key in Self.scopeKeys {
            guard let name = declared.items(key).first(where: { !isMounted($0, key: key, in: shares) }) else {
                continue
            }
            throw CoveyError(
                .invalid, "\(key) has \(name), which is no mounted directory of the host",
                remedy: paths.isEmpty ? "remove it" : "name one of \(paths.joined(separator: ", "))")
        }
    }

    /// To remove one name, all others are sent again, and the daemon refuses a path that is no longer mounted.
    private func dropStaleNames(of step: inout StackStep, scheduled: StackResource) {
        guard let there = step.there, scheduled.backupScope.lacksName(of: there.backupScope) else { return }
        let shares: [SharedFolder] = step.shares
        for key in Self.scopeKeys {
            let kept: [String] = scheduled.items(key).filter {
                !$0.hasPrefix("/") || isMounted($0, key: key, in: shares)
            }
            guard kept != scheduled.items(key) else { continue }
            step.resource.fields[key] = .list(kept)
            step.differences.removeAll { $0.field == key }
            step.differences.append(
                StackStep.Difference(field: key, from: there.fields[key], to: .list(kept), isFixed: false))
        }
    }

    /// A part of a directory can only be excluded.
    private func isMounted(_ path: String, key: String, in shares: [SharedFolder]) -> Bool {
        let parts: [Substring] = path.split(separator: "/")
        return shares.contains { (share: SharedFolder) -> Bool in
            let mounted: [Substring] = share.plainHostPath.split(separator: "/")
            return key == "backupExclude" ? parts.starts(with: mounted) : parts == mounted
        }
    }

    private func checkPlace(of check: DrillCheck) throws(CoveyError) {
        let names: [String] = membersAfter.map(\.name).sorted()
        guard check.member.isEmpty ? names.count != 1 : !names.contains(check.member) else { return }
        throw CoveyError(
            .invalid, check.member.isEmpty ? "it has several members" : "it has no member \(check.member)",
            remedy: "set backupVerifyIn to one of \(names.joined(separator: ", "))")
    }
}
