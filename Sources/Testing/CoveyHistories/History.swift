internal import CoveyModel

/// A sequence of operator commands and faults, and how it ended.
package struct History: Sendable, CustomStringConvertible {
    private struct Entry: Sendable {
        let step: Step
        var reply: Reply?
    }

    private var entries: [Entry] = []
    /// The first broken invariant.
    package private(set) var violation: Violation?
    /// How often each verb was carried out without an error.
    package private(set) var successes: [String: Int] = [:]

    /// The number of steps.
    package var count: Int { entries.count }

    /// The steps as commands, with the errors that they gave, and the violation.
    package var description: String {
        var lines = entries.map { entry -> String in
            guard let reply = entry.reply, reply.code != 0 else { return "  \(entry.step)" }
            let error = reply.error.split(separator: "\n").first { $0.hasPrefix("error") } ?? ""
            return "  \(entry.step)  # \(reply.code.map { "exit \($0)" } ?? "given up") \(error)"
        }
        if let violation { lines.insert("violated: \(violation.rule.rawValue): \(violation.message)", at: 0) }
        return lines.joined(separator: "\n")
    }

    /// Draws steps from a seed and runs them, until one of the limits is reached.
    ///
    /// - Parameter omitted: The names of verbs that are not drawn, to look past a known fault.
    package static func generate(
        seed: UInt64, steps: Int, until end: ContinuousClock.Instant? = nil, without omitted: Set<String> = [],
        on fleet: any Fleet
    ) async throws -> History {
        var draw = Draw(seed: seed, materials: fleet.materials)
        let verbs = Verb.all.filter { $0.isEssential || draw.chance(65) }.filter { !omitted.contains($0.name) }
        // Every other history dwells on stacks and removals, which need several steps to go wrong.
        let favoured = seed.isMultiple(of: 2) ? Set((Verb.stacks + Verb.removals).map(\.name)) : []
        let weighted = verbs.flatMap { repeatElement($0, count: $0.weight * (favoured.contains($0.name) ? 3 : 1)) }
        return try await run(on: fleet) { history, state in
            guard history.count < steps, end.map({ .now < $0 }) != false else { return nil }
            draw.records = state.records
            draw.hosts = state.hosts
            draw.backup = state.backedUp
            draw.mayHaveLeaks = state.mayHaveLeaks
            draw.trashHosts = state.trash.owed.map(\.host).filter { state.hosts[$0]?.isServing == true }
            while true {
                guard let verb = try? draw.pick(weighted), let step = try? verb.make(&draw) else { continue }
                return (verb.name, step)
            }
        }
    }

    /// Leaves out steps for as long as the same rule is broken without them.
    ///
    /// - Parameters:
    ///   - attempts: The most histories to run.
    ///   - withFleet: Runs its argument on a new fleet.
    package func shortened(
        attempts: Int, withFleet: ((any Fleet) async throws -> History) async throws -> History
    ) async throws -> History {
        var (best, chunk, left) = (self, max(1, count / 3), attempts)
        while chunk > 0 {
            var end = best.count
            while end > 0, left > 0 {
                var steps = best.entries.map(\.step)
                steps.removeSubrange(max(0, end - chunk)..<end)
                let trial = try await withFleet { fleet in
                    try await Self.run(on: fleet) { done, _ in done.count < steps.count ? ("", steps[done.count]) : nil
                    }
                }
                if trial.violation?.rule == violation?.rule { best = trial }
                (end, left) = (min(end - chunk, best.count), left - 1)
            }
            chunk /= 2
        }
        return best
    }

    private static func run(
        on fleet: any Fleet, next: (History, Operator) -> (verb: String, step: Step)?
    ) async throws -> History {
        var (history, state) = (History(), Operator(fleet))
        do {
            try await prepare(&state)
            while let (verb, step) = next(history, state) {
                history.entries.append(Entry(step: step))
                let reply = try await state.perform(step)
                history.entries[history.count - 1].reply = reply
                if reply == nil || reply?.code == 0 { history.successes[verb, default: 0] += 1 }
                try await state.check()
            }
            try await state.finish()
        } catch let violation as Violation { history.violation = violation }
        return history
    }

    /// Every history starts with a kernel and an image on the first host.
    private static func prepare(_ state: inout Operator) async throws {
        let materials = state.fleet.materials
        for (name, words) in [
            ("kernel0", ["kernel", "import", materials.kernel, "--name", "kernel0"]),
            ("img0", ["image", "register", "img0", materials.image]),
        ] {
            let step = Step(host: state.fleet.hosts[0], action: .covey(words, .creates(name, copying: nil)))
            let reply = try await state.perform(step)
            guard reply?.code == 0 else { throw CoveyError(.failure, "\(step) failed: \(reply?.error ?? "")") }
        }
        if materials.isSimulated {
            let reply = try await state.addStore(at: "store", on: state.fleet.hosts[0])
            guard reply?.code == 0 else {
                throw CoveyError(.failure, "cannot add a backup store: \(reply?.error ?? "")")
            }
        }
        try await state.check()
    }
}
