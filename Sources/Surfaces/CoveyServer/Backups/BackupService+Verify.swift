package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
package import GRPCCore
internal import SwiftProtobuf

extension BackupService {
    package func verify(
        request: Covey_V1_VerifyBackupRequest, response: RPCWriter<Covey_V1_RestoreBackupResponse>,
        context call: ServerContext
    ) async throws {
        let limit: Duration =
            request.hasTimeout
            ? .milliseconds(try request.timeout.milliseconds("timeout", days: 1)) : StackDrill.usualLimit
        let options: RestoreOptions = try RestoreOptions(request.options)
        try options.check(isCopy: false)
        if request.hasCheck { try context.check(DrillCheck(request.check), in: Tenant(named: request.tenant)) }
        let catalog: BackupCatalog = try await BackupCatalog(context, tenant: request.tenant, node: request.node)
        let record: StackRecord? =
            request.ofStack ? try await context.repositories.stacks.record(catalog.tenant, request.name) : nil
        try await streaming(to: response) { progress in
            var drill: StackDrill = StackDrill(
                catalog: catalog, call: call, options: options,
                check: request.hasCheck ? DrillCheck(request.check) : record?.spec.backups?.drill?.check, limit: limit,
                progress: progress)
            drill.propose = { try await response.write(Covey_V1_RestoreBackupResponse(proposing: $0)) }
            let backup: Backup = try await BackupCatalog.repeatingIfDeleted {
                let found: BackupCatalog.Found =
                    request.ofStack
                    ? try await catalog.newest(
                        ofStack: request.name, at: nil, in: request.store, preferring: record?.spec.series)
                    : try await catalog.find(request.name, in: request.store)
                guard found.stored.backup.isOfWholeStack || !request.hasCheck else {
                    throw CoveyError(.invalid, "a command runs only in the drill of a stack", remedy: "omit it")
                }
                if !found.stored.backup.isOfWholeStack {
                    try await boot(found, drill)
                } else if request.boot {
                    try await run(drill, on: found, of: record)
                } else {
                    let archive: StackArchive = try await StackArchive(found, catalog, progress: progress)
                    try await archive.verify()
                    try Self.requireComplete(archive.backup, lacking: archive.lacks + archive.unsavedDirectories)
                }
                return found.stored.backup
            }
            return .with { $0.backup = Covey_V1_Backup(backup) }
        }
    }

    /// The stack's status gets the result, unless the request was at fault.
    private func run(_ drill: StackDrill, on found: BackupCatalog.Found, of record: StackRecord?) async throws {
        let stacks: Stacks = context.repositories.stacks
        let own: StackRecord? = record?.spec.series == found.stored.backup.stack?.series ? record : nil
        do { try await drill.run(found) } catch let error as CoveyError where [.failure, .corrupt].contains(error.code)
        {
            if let own { try await stacks.note(.failure(error), ofDrillOf: own) }
            throw error
        }
        if let own { try await stacks.note(.success(found.stored.backup.id), ofDrillOf: own) }
    }

    /// Boots the backup of one VM without a network.
    private func boot(_ found: BackupCatalog.Found, _ drill: StackDrill) async throws {
        let limit: Duration = drill.limit
        let call: ServerContext = drill.call
        let restore: BackupRestore = try await BackupRestore(found, drill.catalog, call: call, progress: drill.progress)
        let old: VirtualMachine = restore.manifest.machine
        let live: [VirtualMachine] = try await context.repositories.machines.list(restore.tenant).items.filter {
            $0.metadata.name == old.metadata.name
        }
        try await DrillSite.with("verify", beside: live, drill.catalog) { site in
            var plan: RestorePlan = try await restore.planTrial(
                at: site, drill.options, lasting: limit * 2 + .seconds(60))
            try await UndoList.undoingOnFailure { undo in
                let machine: VirtualMachine = try await restore.create(&plan, undo: undo)
                drill.progress(OperationStage(name: "boot", state: .running))
                do {
                    try await withDeadline(limit, "waiting until the VM is ready") {
                        try await context.finish(context.start(machine, call: call), within: limit * 2)
                        _ = try await context.wait(for: machine) { $0.isHealthy }
                    }
                } catch let error as CoveyError {
                    throw CoveyError(
                        .failure, "backup \(restore.backup.id) is readable, but its VM did not become ready",
                        remedy: "it had no network; examine it: covey backup restore \(restore.backup.id) --as NAME",
                        cause: error)
                }
                drill.progress(OperationStage(name: "clean up", state: .running))
                if let failure = await Task(operation: { await undo.run() }).value.first { throw failure }
            }
        }
        try Self.requireComplete(
            restore.backup, lacking: restore.manifest.scope == nil ? old.spec.directoryItems : restore.backup.lacks)
    }

    private static func requireComplete(_ listed: Backup, lacking: [BackupItem]) throws(CoveyError) {
        var backup: Backup = listed
        backup.lacks = lacking
        if let error = backup.incompleteness { throw error.with(context: "what it has is intact") }
    }
}

extension ServiceContext {
    /// Errors: what an exec of a drill's command would meet.
    func check(_ check: DrillCheck, in tenant: Tenant) throws {
        try Caller.acting.require(Permission(.vm, .use), in: tenant, for: "a drill's command")
        guard !check.command.isEmpty else {
            throw CoveyError(.invalid, "the drill's command is empty", remedy: "omit it")
        }
        try validation.check(Program(arguments: check.command))
    }
}
