package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
package import GRPCCore
internal import SwiftProtobuf

extension BackupService {
    private var stacks: Stacks { context.repositories.stacks }

    package func createStack(request: Covey_V1_CreateBackupRequest, context call: ServerContext) async throws
        -> Covey_V1_Operation
    {
        let tenant = try Tenant(named: request.tenant)
        let members = try await context.stack(request.name, in: tenant)
        let record: StackRecord? = try await stacks.record(tenant, members.name)
        let schedule = record?.spec.backups
        let names: ScopeNames = try await context.scopeNames(of: members, record, in: tenant)
        let operation = try await stacks.requestBackup(
            of: members, in: tenant, store: try await store(request.store, or: schedule, in: "\(tenant)"),
            scheduled: false,
            scope: try await context.scope(BackupScope(request.scope), among: names, schedule: schedule),
            from: context.settings.node, requestID: context.requestID(request.requestID))
        return Covey_V1_Operation(operation)
    }

    package func scheduleStack(request: Covey_V1_ScheduleBackupsRequest, context call: ServerContext) async throws
        -> Covey_V1_Stack
    {
        let tenant = try Tenant(named: request.tenant)
        let known: StackRecord? = try await stacks.record(tenant, request.name)
        let old = known?.spec
        // The record of a stack that was taken down can still be changed.
        let members = try await context.stack(
            request.name, in: tenant, mayBeEmpty: old?.backups != nil || old?.restore != nil)
        let schedule = try await schedule(request, after: old?.backups, in: tenant, ofStack: true) {
            try await context.scopeNames(of: members, known, in: tenant)
        }
        if request.hasVerifyEvery, let drill = schedule?.drill { try checkDrill(drill, of: members, in: tenant) }
        let record = try await stacks.change(tenant, members.name) { record in
            let before = record.spec.backups
            // What the old schedule has left out is lacking until a backup has it.
            record.status.backup = record.backupStatus(among: members)
            record.spec.backups = schedule
            // After a failure, a drill is due at once. Without drills, nothing would end the failure.
            if schedule?.drill == nil, before?.drill != nil || request.hasVerifyEvery { record.status.drill = nil }
            if request.hasVerifyEvery, record.status.drill?.lastError != nil { record.status.drill?.endedAt = nil }
            record.spec.restore = nil
            record.status.backup.follow(schedule, after: before)
        }
        return Covey_V1_Stack(StackSummary(members, record, tenant: "\(tenant)", at: context.repositories.now()))
    }

    package func restoreStack(
        request: Covey_V1_RestoreStackRequest, response: RPCWriter<Covey_V1_RestoreBackupResponse>,
        context call: ServerContext
    ) async throws {
        let tenant = try Tenant(named: request.tenant)
        try await context.repositories.nodes.require(.stackBackups)
        let catalog = try await BackupCatalog(context, tenant: request.tenant, node: request.node)
        try await BackupCatalog.repeatingIfDeleted {
            let found = try await chooseBackup(request, in: catalog)
            let name = request.newName.isEmpty ? found.stored.backup.stack?.name ?? "" : request.newName
            if request.node.isEmpty, let begun = try await stacks.record(tenant, name)?.spec.restore,
                begun.backup == found.stored.backup.id,
                try await context.repositories.nodes.present().contains(begun.node)
            {
                // The rest belongs on the node that has the first volumes.
                _ = try await context.gateway.backups(on: begun.node)
            }
            try await context.stackRestores.run("\(tenant)/\(name)") {
                try await streaming(to: response) { progress in
                    let archive: StackArchive = try await StackArchive(found, catalog, progress: progress)
                    return try await restore(archive, request, response, call)
                }
            }
        }
    }

    private func restore(
        _ newest: StackArchive, _ request: Covey_V1_RestoreStackRequest,
        _ response: RPCWriter<Covey_V1_RestoreBackupResponse>, _ call: ServerContext
    ) async throws -> Covey_V1_RestoreBackupResponse {
        let tenant: Tenant = newest.source.tenant
        var wish: StackRestorePlan.Wish = StackRestorePlan.Wish(
            name: request.newName.isEmpty ? nil : request.newName, options: try RestoreOptions(request.options),
            keepsExisting: request.keepExisting, starts: !request.noStart, replaces: request.replace)
        let names: StackNames = StackNames(newest.manifest, as: wish.name)
        let stack: String = names.stack
        try Names.check(stack, kind: "stack")
        try wish.options.check(isCopy: names.isCopy)
        let begun: StackRestoreProgress? = try await stacks.record(tenant, stack)?.spec.restore
        // What has run since an unfinished restore is no longer the backup's data.
        let present: StackMembers = try await stacks.members(tenant, stack)
        let hasRun: Bool =
            !present.replicas.isEmpty || present.machines.contains { $0.status.runGeneration > 0 }
            || begun?.kept.isEmpty == false
        let isResumed: Bool = begun?.backup == newest.backup.id && !(request.replace && hasRun)
        var archive: StackArchive = newest
        try await archive.complete(except: wish.options.exclude, from: isResumed ? begun?.earlier : nil)
        let manifest: StackManifest = archive.manifest
        wish.options = try archive.resolving(wish.options, lacking: newest.lacks)
        try wish.options.requireAcceptance(ofLacking: archive.lacks, in: archive.backup.id)
        var replacement: StackReplacement?
        if request.replace, !isResumed {
            replacement = try await StackReplacement(of: StackNames(manifest, as: wish.name), by: archive)
            try await replacement?.check(discards: request.discard)
        }
        wish.replacement = replacement
        var plan: StackRestorePlan = try await StackRestorePlan(archive, wish)
        try await plan.check()
        var result = Covey_V1_RestoreBackupResponse()
        let owner: String = archive.backup.tenant == "\(tenant)" ? "" : ", from tenant \(archive.backup.tenant)"
        let head: [String] = ["stack \(stack) gets the data of \(archive.backup.takenAt)\(owner)"] + archive.notes
        let gone: [String] = replacement?.removed.map(\.description).sorted() ?? []
        result.notes =
            head + (gone.isEmpty ? [] : ["\(gone.abridged) go to the trash"]) + plan.notes
            + (try await RestoredSchedules(for: plan)).notes(on: manifest)
        if !request.dryRun {
            try await plan.directories.requireAcceptance { try await response.write(.init(proposing: $0)) }
            try await response.write(result)
            if let replacement, !replacement.isEmpty {
                // The stack keeps running until all of its replacement is known to be readable.
                try await archive.verify()
                archive.source.progress(OperationStage(name: "stopping stack \(stack)", state: .running))
                try await replacement.carryOut(discards: request.discard)
                wish.replacement = nil
                plan = try await StackRestorePlan(archive, wish)
                try await plan.check()
                try await response.write(.with { $0.notes = plan.notes.filter { !result.notes.contains($0) } })
            }
            var restore: StackRestore = StackRestore(
                plan: plan, schedules: try await RestoredSchedules(for: plan), call: call)
            restore.tell = { note in try await response.write(.with { $0.notes = [note] }) }
            try await restore.create()
            if !request.noStart { try await StackStart(plan: plan, call: call).run() }
        }
        result.backup = Covey_V1_Backup(archive.backup)
        let summary = StackSummary(
            try await stacks.members(tenant, stack), try await stacks.record(tenant, stack), tenant: "\(tenant)",
            at: context.repositories.now())
        result.stack = Covey_V1_Stack(summary)
        return result
    }

    /// A schedule of drills needs what one drill does.
    private func checkDrill(_ drill: DrillSchedule, of members: StackMembers, in tenant: Tenant) throws {
        let kinds: [Permission.Kind] = [.vm, .image, .volume, .network] + (members.services.isEmpty ? [] : [.service])
        for permission in [Permission(.backup, .use)] + kinds.map({ Permission($0, .create) }) {
            try Caller.acting.require(permission, in: tenant, for: "--verify-every")
        }
        guard let check = drill.check else { return }
        try context.check(check, in: tenant)
        _ = try check.place(among: members.machines + members.services.map(\.template))
    }

    private func chooseBackup(_ request: Covey_V1_RestoreStackRequest, in catalog: BackupCatalog) async throws
        -> BackupCatalog.Found
    {
        if !request.backup.isEmpty { return try await catalog.find(request.backup, in: request.store) }
        guard !request.name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a stack") }
        let target = request.newName.isEmpty ? request.name : request.newName
        // The original of a second stack may have made newer backups since.
        if !request.hasAt, let begun = try await stacks.record(catalog.tenant, target)?.spec.restore,
            let found = try await ifFound({ try await catalog.find("\(begun.backup)", in: request.store) }),
            found.stored.backup.stack?.name == request.name
        {
            return found
        }
        return try await catalog.newest(
            ofStack: request.name, at: request.hasAt ? try Timestamp(request.at) : nil, in: request.store)
    }
}
