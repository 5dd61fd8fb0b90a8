internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore

/// Proves a stack's backup: restores it as a confined copy, waits until that is ready, runs a check in it, and removes it
/// without the trash.
struct StackDrill: Sendable {
    /// How long the copy outlives the daemon that drills it.
    static let lease: Duration = .seconds(120)
    static let usualLimit: Duration = .seconds(300)
    private static let pollInterval: Duration = .milliseconds(250)
    private static let keptOutput: Int = 2000

    let catalog: BackupCatalog
    let call: ServerContext
    var options: RestoreOptions = RestoreOptions()
    var check: DrillCheck?
    /// How long each member may take to become ready, and the check to end.
    var limit: Duration = usualLimit
    var progress: @Sendable (OperationStage) -> Void = { _ in }
    /// Gets the directories that the caller has to accept, before the drill is refused.
    var propose: @Sendable ([DirectoryProposal]) async throws -> Void = { _ in }

    private var context: ServiceContext { catalog.context }
    private var tenant: Tenant { catalog.tenant }
    private var repositories: Repositories { context.repositories }

    /// Errors: ``ErrorCode/failure`` and ``ErrorCode/corrupt`` if the backup is of no use. The check's output is a cause.
    func run(_ found: BackupCatalog.Found) async throws {
        var archive: StackArchive = try await StackArchive(found, catalog, progress: progress)
        let lacking: [BackupItem] = archive.lacks
        try await archive.complete(except: options.exclude, from: nil)
        let named: RestoreOptions = try archive.resolving(options, lacking: lacking)
        var whole: Backup = archive.backup
        whole.lacks = archive.lacks + archive.unsavedDirectories
        if let error = whole.incompleteness { throw error }
        let original: StackMembers = try await repositories.stacks.members(tenant, archive.manifest.name)
        try await DrillSite.with("drill", beside: original.machines + original.replicas, catalog) { [archive] site in
            let wish: StackRestorePlan.Wish = StackRestorePlan.Wish(name: site.name, options: named, drill: site)
            var draft: StackRestorePlan = try await StackRestorePlan(archive, wish)
            try await draft.check()
            try await draft.directories.requireAcceptance(propose)
            let plan: StackRestorePlan = draft
            let target: RestoredWorkload? = try check.map { try Self.workload(named: $0.member, in: plan) }
            if let held = plan.workloads.first(where: \.isHeldBack) {
                throw CoveyError(
                    .invalid, "\(held.original.metadata.name) cannot start without its directories",
                    remedy: "give each a place with --dir OLD=NEW")
            }
            let artifacts: StackArtifacts = StackArtifacts(archive: archive)
            let images: StackArtifacts.Imported = try await artifacts.imported()
            do {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    defer { group.cancelAll() }
                    group.addTask { try await prove(plan, in: target) }
                    group.addTask { try await renew(site.name) }
                    try await group.next()
                }
            } catch {
                // If this fails too, the lease ends the copy.
                _ = await Task { try await remove(site.name, artifacts, keeping: images) }.result
                throw error
            }
            try await Task { try await remove(site.name, artifacts, keeping: images) }.value
        }
    }

    private func prove(_ plan: StackRestorePlan, in target: RestoredWorkload?) async throws {
        let restore: StackRestore = StackRestore(
            plan: plan, schedules: try await RestoredSchedules(for: plan), call: call)
        try await restore.create()
        try await plan.archive.verify(except: plan.downloadedParts)
        do {
            try await withDeadline(limit * (plan.workloads.count + 1), "starting the stack") {
                try await StackStart(plan: plan, call: call).startMembers()
            }
            progress(OperationStage(name: "waiting until all is ready", state: .running))
            try await settle(plan)
            if let check, let target { try await run(check, in: target, of: plan.names.stack) }
        } catch let error as CoveyError where ![.cancelled, .unavailable, .outcomeUnknown].contains(error.code) {
            let id: BackupID = plan.archive.backup.id
            // The copy's names mean nothing once it is gone.
            let message: String = plan.workloads.reduce(error.message) {
                $0.replacing($1.name, with: $1.original.metadata.name)
            }
            var failure: CoveyError = CoveyError(
                .failure, "backup \(id) is readable, but \(message)",
                remedy: "examine it in a copy: covey backup restore \(id) --as NAME", retryable: false)
            failure.causes = error.causes
            throw failure
        }
    }

    /// Returns when all members have been ready together for a while, since a program may fail just after its start.
    private func settle(_ plan: StackRestorePlan) async throws {
        let names: [String] = plan.workloads.filter(\.starts).map(\.name)
        let deadline: Duration = context.elapsed() + limit + context.settings.drillSettling
        var steady: (runs: [MachineID: Int64], since: Duration) = ([:], context.elapsed())
        while true {
            let members: StackMembers = try await repositories.stacks.members(tenant, plan.names.stack)
            let machines: [VirtualMachine] =
                members.machines.filter { names.contains($0.metadata.name) } + members.replicas
            if let failed = machines.first(where: { $0.hasEnded && !$0.hasFinished && $0.spec.service == nil }) {
                throw CoveyError(.failure, "vm \(failed.metadata.name) \(failed.whyNotReady ?? "has stopped")")
            }
            let waiting: VirtualMachine? = machines.first { !$0.hasFinished && $0.whyNotReady != nil }
            let runs: [MachineID: Int64] = Dictionary(machines.map { ($0.metadata.id, $0.status.runGeneration) }) { $1 }
            let now: Duration = context.elapsed()
            if waiting != nil || runs != steady.runs { steady = (runs, now) }
            if waiting == nil, now - steady.since >= context.settings.drillSettling { return }
            guard now < deadline else {
                let shaky: VirtualMachine? =
                    waiting ?? machines.max { $0.status.runGeneration < $1.status.runGeneration }
                throw CoveyError(
                    .failure,
                    "vm \(shaky?.metadata.name ?? "") \(shaky?.whyNotReady ?? "keeps restarting") after \(limit.text)")
            }
            // No event says that all members have stayed as they are.
            try await Task.sleep(for: Self.pollInterval)
        }
    }

    private func run(_ check: DrillCheck, in workload: RestoredWorkload, of stack: String) async throws {
        progress(OperationStage(name: "checking", state: .running))
        let members: StackMembers = try await repositories.stacks.members(tenant, stack)
        let found: VirtualMachine? = (members.machines + members.replicas).first {
            ($0.spec.service?.name ?? $0.metadata.name) == workload.name && $0.status.phase == .running
        }
        guard let machine = found else { throw CoveyError(.failure, "\(workload.reference) does not run its check") }
        let heard: Guarded<(output: [UInt8], exit: ExecExit?)> = Guarded(([], nil))
        let isClosed: Guarded<Bool> = Guarded(false)
        let input: ExecInputs = ExecInputs {
            guard isClosed.use({ exchange(&$0, with: true) }) else { return .end }
            // The end of the inputs would hang up on the program.
            try await Task.sleep(for: limit * 2)
            return nil
        }
        let command: ExecCommand = ExecCommand(id: context.requestID(""), program: Program(arguments: check.command))
        try await withDeadline(limit, "the check") {
            try await context.gateway.exec(on: machine.boundNode(), machine, command, input: input) { output in
                switch output {
                case .stdout(let bytes), .stderr(let bytes):
                    heard.use { $0.output = Array(($0.output + bytes).suffix(Self.keptOutput)) }
                case .exited(let exit): heard.use { $0.exit = exit }
                case .started, .caughtUp: break
                }
            }
        }
        let (output, exit) = heard.use { $0 }
        guard exit?.code != 0 else { return }
        var failure: CoveyError = CoveyError(
            .failure, "its check in \(workload.reference) exited with \(exit.map { "\($0.code)" } ?? "no code")")
        failure.causes = String(decoding: output, as: UTF8.self).split(whereSeparator: \.isNewline).suffix(10).map(
            String.init)
        throw failure
    }

    /// Returns only by throwing.
    private func renew(_ name: String) async throws {
        while true {
            // Several renewals may fail before the lease ends.
            try await Task.sleep(for: Self.lease / 6)
            do {
                guard try await repositories.stacks.record(tenant, name) != nil else { continue }
                try await repositories.stacks.change(tenant, name) { record in
                    record.spec.fork?.expiresAt = repositories.now().advanced(by: Self.lease)
                }
            } catch let error as CoveyError where [.unavailable, .outcomeUnknown].contains(error.code) {
                // The lease outlasts a short one.
            }
        }
    }

    /// - Parameter known: What restores had imported before it.
    private func remove(_ name: String, _ artifacts: StackArtifacts, keeping known: StackArtifacts.Imported)
        async throws
    {
        progress(OperationStage(name: "clean up", state: .running))
        let belongings: StackBelongings = try await repositories.stacks.belongings(of: name, in: tenant)
        try await repositories.stacks.requestRemoval(
            of: name, in: tenant, with: belongings, because: .failedCreation, disposal: .purge)
        try await context.waitForRemoval(ofStack: name, in: tenant)
        try await artifacts.removeImported(since: known)
    }

    private static func workload(named name: String, in plan: StackRestorePlan) throws -> RestoredWorkload {
        let originals: [VirtualMachine] = plan.workloads.map(\.original)
        return plan.workloads[try DrillCheck(member: name, command: []).place(among: originals)]
    }
}

extension DrillCheck {
    /// The position of its member among VMs and the templates of services. Errors: ``ErrorCode/invalid``.
    func place(among members: [VirtualMachine]) throws(CoveyError) -> Int {
        let found: Int? =
            member.isEmpty && members.count == 1
            ? 0
            : members.firstIndex { $0.metadata.name == member }
                ?? members.firstIndex { $0.metadata.labels[ComposeLabel.service] == member }
        guard let found else {
            throw CoveyError(
                .invalid, member.isEmpty ? "the stack has several members" : "the stack has no member \(member)",
                remedy: "say where the command runs: --in one of \(members.map(\.metadata.name).sorted().abridged)")
        }
        return found
    }
}

extension VirtualMachine {
    fileprivate var hasEnded: Bool { status.phase.holdsNothing && !willRunAgain }

    /// Whether it was a job, which has done its work.
    fileprivate var hasFinished: Bool { hasEnded && status.exitCode == 0 }

    /// Completes "vm db …"; nil if it is ready.
    fileprivate var whyNotReady: String? {
        guard status.phase != .running else { return isHealthy ? nil : "does not pass its health check" }
        if let code = status.exitCode { return "has exited with \(code)" }
        return "is \(status.phase.rawValue)" + (status.lastError.map { ": \($0.message)" } ?? "")
    }
}
