internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

/// One `covey apply`: it plans, checks, stores what it is about to do, does it, and compares the result with the file.
struct StackRun: Sendable {
    private let file: Stack
    private let permissions: StackPlan.Permissions
    private let discards: Bool
    private let client: CoveyClient
    private let quiet: Bool
    /// Its values are those that the daemon has stored.
    private var applied = AppliedStack()

    init(_ file: Stack, _ permissions: StackPlan.Permissions, discards: Bool, client: CoveyClient, quiet: Bool) {
        self.file = file
        self.permissions = permissions
        self.discards = discards
        self.client = client
        self.quiet = quiet
    }

    /// - Parameter show: Prints the plan, before anything is changed and also if it is refused.
    mutating func run(dryRun: Bool, show: (StackPlan) throws -> Void) async throws {
        var rehearsal = StackRehearsal(application(try await plan(permissions)))
        do { try await rehearsal.run() } catch {
            try show(rehearsal.plan)
            throw error
        }
        try show(rehearsal.plan)
        // A real run judges them after its steps, which may repair them.
        guard !dryRun else { return try await application(rehearsal.plan).judgeNow() }
        var plan = rehearsal.plan
        if try await application(plan).fetchImages() || rehearsal.lacksKernel {
            if rehearsal.lacksKernel {
                try await MissingKernel(request: MachineRequest(image: ImageName.builtIn), quiet: quiet).importAhead(
                    client)
            }
            try await store(plan.applied { $0.resource.kind == .images }, onlyImages: true)
            plan = try await checked(self.plan(permissions))
        }
        do { try await carryOut(plan) } catch {
            // What it has created must be backed up in the right order too. The first failure is the one to report.
            try? await application(plan).declare()
            throw error
        }
        try await application(plan).declare()
    }

    private mutating func carryOut(_ first: StackPlan) async throws {
        // A failure must not lose what the last file had, nor which VMs are to be started again.
        try await store(first.applied { _ in false })
        var plan = first
        // A VM can inherit settings from its volumes, and learn only from a change that it needs a boot.
        for round in 1...2 {
            var done: Set<String> = []
            do { try await application(plan).carryOut(done: &done) } catch {
                try? await store(plan.applied { done.contains($0.resource.id) })
                throw error
            }
            guard !plan.isDone else { break }
            let rest = try await remainder(of: plan)
            if rest.isDone { break }
            guard round == 1, rest.steps.allSatisfy({ [.keep, .change].contains($0.action) }) else {
                throw Self.mismatch(rest)
            }
            plan = try await checked(rest)
            try await store(plan.applied { _ in false })
        }
        try await store(plan.applied { _ in true })
    }

    /// What still differs after a plan. The keys that the file has lost count too.
    private func remainder(of plan: StackPlan) async throws -> StackPlan {
        var state = try await client.stacks.applied(file.name, filesOf: workloadsWithFiles)
        state.values = plan.applied { _ in false }.withoutRestarts
        return try StackPlan(
            file, there: try await existing(after: state.values), applied: state,
            .init(prunes: permissions.prunes, replaces: true))
    }

    private static func mismatch(_ rest: StackPlan) -> CoveyError {
        let lines = rest.steps.filter { $0.action != .keep }.map { step in
            let keys = step.differences.map(\.field) + (step.there?.pendingKeys ?? [])
            return "\(step.subject) (\(keys.isEmpty ? step.action.rawValue : keys.joined(separator: ", ")))"
        }
        return CoveyError(
            .conflict, "the stack still differs from its file: \(lines.joined(separator: ", "))",
            remedy: "see the differences with --dry-run, and apply again")
    }

    private var workloadsWithFiles: [String] { file.resources.filter { !$0.contents.isEmpty }.map(\.name) }

    private mutating func plan(_ permissions: StackPlan.Permissions) async throws -> StackPlan {
        applied = try await client.stacks.applied(file.name, filesOf: workloadsWithFiles)
        let there: [StackResource] = try await existing(after: applied.values)
        let declared: Set<String> = Set(file.resources.map(\.id))
        let isHidden: Bool = applied.values.resources.values.contains { $0.values.joined().contains(HiddenValue.text) }
        guard !isHidden, !there.contains(where: { declared.contains($0.id) && $0.hasHiddenValues }) else {
            throw CoveyError.needingValues("comparing stack \(file.name) with its file")
        }
        let plan = try StackPlan(file, there: there, applied: applied, permissions)
        try plan.applied { _ in false }.check()
        try StackDeclaration(file).check()
        return plan
    }

    /// Listing stacks needs more permissions, so the stack's schedule is read only if the plan has a step for it.
    private func existing(after last: AppliedValues) async throws -> [StackResource] {
        let resources: [StackResource] = try await client.stackResources()
        guard file.schedule(after: last) != nil, let summary = try await client.stackSummary(file.name) else {
            return resources
        }
        return resources + [StackResource(summary)]
    }

    private func checked(_ plan: StackPlan) async throws -> StackPlan {
        var rehearsal = StackRehearsal(application(plan))
        try await rehearsal.run()
        return rehearsal.plan
    }

    private mutating func store(_ planned: AppliedValues, onlyImages: Bool = false) async throws {
        var values = planned
        if onlyImages {
            let images = planned.resources.filter { AppliedValues.kind(of: $0.key) == StackKind.images.rawValue }
            values.resources = applied.values.resources.merging(images) { $1 }
        }
        guard values != applied.values else { return }
        try await client.stacks.setApplied(file.name, values)
        applied.values = values
    }

    private func application(_ plan: StackPlan) -> StackApplication {
        StackApplication(file: file, client: client, quiet: quiet, plan: plan, discards: discards)
    }
}
