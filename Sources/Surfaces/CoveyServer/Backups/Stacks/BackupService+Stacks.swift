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
        let schedule = try await stacks.record(tenant, members.name)?.spec.backups
        let operation = try await stacks.requestBackup(
            of: members, in: tenant, store: try await store(request.store, or: schedule, in: "\(tenant)"),
            scheduled: false,
            from: context.settings.node, requestID: context.requestID(request.requestID))
        return Covey_V1_Operation(operation)
    }

    package func scheduleStack(request: Covey_V1_ScheduleBackupsRequest, context call: ServerContext) async throws
        -> Covey_V1_Stack
    {
        let tenant = try Tenant(named: request.tenant)
        let old = try await stacks.record(tenant, request.name)?.spec
        // The record of a stack that was taken down can still be changed.
        let members = try await context.stack(
            request.name, in: tenant, mayBeEmpty: old?.backups != nil || old?.restore != nil)
        let schedule = try await schedule(request, after: old?.backups, in: "\(tenant)")
        let record = try await stacks.change(tenant, members.name) { record in
            let before = record.spec.backups
            record.spec.backups = schedule
            // Setting a schedule again must not hide that its backups are overdue.
            if let since = before?.since { record.spec.backups?.since = since }
            record.spec.backups?.retainsBefore = before?.retainsBefore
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
        let found = try await chooseBackup(request, in: catalog)
        let name = request.newName.isEmpty ? found.stored.backup.stack?.name ?? "" : request.newName
        if request.node.isEmpty, let begun = try await stacks.record(tenant, name)?.spec.restore,
            begun.backup == found.stored.backup.id, try await context.repositories.nodes.present().contains(begun.node)
        {
            // The rest belongs on the node that has the first volumes.
            _ = try await context.gateway.backups(on: begun.node)
        }
        try await context.stackRestores.run("\(tenant)/\(name)") {
            try await streaming(to: response) { progress in
                let archive = try await StackArchive(found, catalog, progress: progress)
                var plan = try await StackRestorePlan(
                    archive, as: request.newName.isEmpty ? nil : request.newName, keepsExisting: request.keepExisting)
                try await plan.check(starts: !request.noStart)
                let schedules = try await RestoredSchedules(for: plan)
                let stack = plan.names.stack
                var result = Covey_V1_RestoreBackupResponse()
                result.notes =
                    ["stack \(stack) gets the data of \(archive.backup.takenAt)"] + plan.notes
                    + schedules.notes(on: archive.manifest)
                if !request.dryRun {
                    try await response.write(result)
                    try await StackRestore(plan: plan, schedules: schedules, call: call).create()
                    if !request.noStart { try await StackStart(plan: plan, call: call).run() }
                }
                result.backup = Covey_V1_Backup(archive.backup)
                let summary = StackSummary(
                    try await stacks.members(tenant, stack), try await stacks.record(tenant, stack),
                    tenant: "\(tenant)",
                    at: context.repositories.now())
                result.stack = Covey_V1_Stack(summary)
                return result
            }
        }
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
