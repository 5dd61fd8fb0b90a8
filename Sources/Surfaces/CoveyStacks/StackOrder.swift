internal import CoveyModel

/// Orders the steps of a plan so that a volume, a port or a name is given up before another step takes it.
struct StackOrder {
    private let volumes: Set<String>
    private let isCluster: Bool

    init(_ stack: Stack, there: [StackResource], isCluster: Bool) {
        volumes = Set((stack.resources + there).filter { $0.kind == .volumes }.map(\.name))
        self.isCluster = isCluster
    }

    /// Errors: ``ErrorCode/conflict`` if two members would have the same volume, port or address in the end;
    /// ``ErrorCode/invalid`` if the replicas of a service would.
    func arrange(_ planned: [StackStep]) throws(CoveyError) -> [StackStep] {
        var steps = planned
        let workloads = steps.indices.filter { steps[$0].resource.kind.isWorkload }
        var held: [String: [(owner: Int, claim: StackClaim)]] = [:]
        var kept: [String: [(owner: Int, claim: StackClaim)]] = [:]
        for index in workloads {
            for claim in claims(steps[index].there?.fields) { held[claim.subject, default: []].append((index, claim)) }
            for claim in claims(steps[index].outcome) { kept[claim.subject, default: []].append((index, claim)) }
        }
        var early: [Int: [StackStep]] = [:]
        var moved: Set<Int> = []
        for index in workloads where steps[index].action != .keep && steps[index].action != .remove {
            let present = claims(planned[index].there?.fields)
            var released: [Int: [StackClaim]] = [:]
            for claim in claims(steps[index].outcome) where !present.contains(claim) {
                try check(claim, of: steps[index], kept[claim.subject, default: []].filter { $0.owner != index }, steps)
                // An address rests after it was given up, so that nobody can take it at once.
                for (owner, rival) in held[claim.subject, default: []] where claim.key != "networks" {
                    let isRemount = owner == index && claim.key == "volumes" && steps[index].changesMachineInPlace
                    guard isRemount || owner != index && claim.excludes(rival),
                        !claims(planned[owner].outcome).contains(rival)
                    else { continue }
                    steps[index].awaited[claim.key, default: []].append(claim.item)
                    if owner >= index { released[owner, default: []].append(rival) }
                }
            }
            for owner in workloads where owner > index && steps[owner].action == .remove {
                if steps[owner].resource.name == steps[index].resource.name { released[owner, default: []] += [] }
            }
            for (owner, rivals) in released.sorted(by: { $0.key < $1.key }) {
                if steps[owner].action == .remove {
                    if moved.insert(owner).inserted { early[index, default: []].append(steps[owner]) }
                } else if let release = try steps[owner].split(releasing: rivals) {
                    early[index, default: []].append(release)
                }
            }
        }
        return steps.indices.flatMap { early[$0, default: []] + (moved.contains($0) ? [] : [steps[$0]]) }
    }

    private func claims(_ fields: [String: StackValue]?) -> [StackClaim] {
        StackClaim.all(of: fields ?? [:], volumes: volumes)
    }

    private func check(
        _ claim: StackClaim, of step: StackStep, _ others: [(owner: Int, claim: StackClaim)], _ steps: [StackStep]
    ) throws(CoveyError) {
        let name = step.resource.name
        if claim.key == "volumes", claim.excludes(claim), case .number(let count)? = step.outcome?["replicas"],
            count > 1
        {
            throw CoveyError(
                .invalid, "service \(name): \(count) replicas cannot write to the \(claim.subject)",
                remedy: "use one replica, or a name that no volume has: each replica then gets a volume of its own")
        }
        for (owner, rival) in others where claim.excludes(rival) {
            let node = step.outcome?["node"] ?? .unset
            let sharesNode = !isCluster || node != .unset && node == steps[owner].outcome?["node"]
            guard claim.key != "ports" || rival.key != "ports" || sharesNode else { continue }
            throw CoveyError(
                .conflict, "\(name) and \(steps[owner].resource.name) cannot both have the \(claim.subject)",
                remedy: "give it to one of them")
        }
    }
}

extension StackStep {
    /// Takes out of this step a change that gives up some entries, and returns that; nil if that was done before.
    fileprivate mutating func split(releasing claims: [StackClaim]) throws(CoveyError) -> StackStep? {
        guard let before = there else { return nil }
        var after = before
        for claim in claims { after.fields[claim.key] = .list(after.items(claim.key).filter { $0 != claim.item }) }
        let changed = before.kind.fields.map(\.name).filter { before.fields[$0] != after.fields[$0] }
        guard !changed.isEmpty else { return nil }
        var release = StackStep(
            action: .change, resource: StackResource(before.kind, before.name), there: before,
            differences: changed.compactMap { key in
                after.fields[key].map { Difference(field: key, from: before.fields[key], to: $0, isFixed: false) }
            })
        release.isPartial = true
        if before.kind == .machines, changed.contains("volumes") {
            // Its program must not run without its data.
            try release.requireRestart(for: ["volumes"])
            if action == .change { restarts = restarts || release.restarts }
        }
        after.revision = 0
        there = after
        differences = differences.compactMap { old in
            guard changed.contains(old.field) else { return old }
            let from = after.fields[old.field]
            return from == old.to ? nil : Difference(field: old.field, from: from, to: old.to, isFixed: old.isFixed)
        }
        return release
    }
}
