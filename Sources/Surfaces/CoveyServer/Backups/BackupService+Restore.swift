package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
package import GRPCCore
internal import SwiftProtobuf

extension BackupService {
    private static let defaultReadyLimit = Duration.seconds(300)
    private static let progressInterval = Duration.milliseconds(100)

    package func restore(
        request: Covey_V1_RestoreBackupRequest, response: RPCWriter<Covey_V1_RestoreBackupResponse>,
        context call: ServerContext
    ) async throws {
        if !request.vm.isEmpty { try Names.check(request.vm, kind: "vm") }
        let catalog = try await BackupCatalog(context, tenant: request.tenant, node: request.node)
        try await streaming(to: response) { progress in
            let found = try await catalog.find(request.name, in: request.store)
            let restore = try await BackupRestore(found, catalog, call: call, progress: progress)
            var plan = try await restore.plan(as: request.vm.isEmpty ? nil : request.vm, starts: !request.noStart)
            let machine = try await UndoList.undoingOnFailure { try await restore.create(&plan, undo: $0) }
            var result = Covey_V1_RestoreBackupResponse()
            result.backup = Covey_V1_Backup(restore.backup)
            result.virtualMachine = Covey_V1_VirtualMachine(machine)
            // Without its directories, a database would start on an empty one.
            if !restore.manifest.machine.spec.shares.isEmpty {
                plan.machine.note("it is left stopped, since it lacks a shared directory")
            } else if !request.noStart {
                do { result.operation = Covey_V1_Operation(try await context.start(machine, call: call)) } catch let
                    error
                    as CoveyError
                {
                    throw error.with(context: "vm \(machine.metadata.name) is restored, but did not start")
                }
            }
            result.notes = plan.machine.notes
            return result
        }
    }

    package func restoreVolumes(
        request: Covey_V1_RestoreVolumesRequest, response: RPCWriter<Covey_V1_RestoreBackupResponse>,
        context call: ServerContext
    ) async throws {
        let catalog = try await BackupCatalog(context, tenant: request.tenant, node: request.node)
        try await streaming(to: response) { progress in
            let found = try await catalog.find(request.name, in: request.store)
            var restore = try await VolumeRestore(
                found, catalog, disposal: Disposal(purge: false, discard: request.discard), progress: progress)
            if request.service.isEmpty {
                guard request.slot == 0 else { throw CoveyError(.invalid, "a slot needs a service") }
            } else {
                try await restore.aim(at: request.service, slot: request.slot == 0 ? nil : Int(request.slot))
            }
            try await restore.check(
                replaces: request.replace || !request.service.isEmpty, mayForward: request.node.isEmpty)
            let volumes = try await restore.carryOut()
            return .with {
                $0.backup = Covey_V1_Backup(found.stored.backup)
                $0.volumes = volumes.map { Covey_V1_Volume($0) }
                $0.notes = restore.notes
            }
        }
    }

    package func verify(
        request: Covey_V1_VerifyBackupRequest, response: RPCWriter<Covey_V1_RestoreBackupResponse>,
        context call: ServerContext
    ) async throws {
        let limit =
            request.hasTimeout
            ? .milliseconds(try request.timeout.milliseconds("timeout", days: 1)) : Self.defaultReadyLimit
        let catalog = try await BackupCatalog(context, tenant: request.tenant, node: request.node)
        try await streaming(to: response) { progress in
            let found = try await catalog.find(request.name, in: request.store)
            if found.stored.backup.isOfWholeStack {
                try await StackArchive(found, catalog, progress: progress).verify()
                return .with { $0.backup = Covey_V1_Backup(found.stored.backup) }
            }
            let restore = try await BackupRestore(found, catalog, call: call, progress: progress)
            var plan = try await restore.planTrial(lasting: limit * 2 + .seconds(60))
            try await UndoList.undoingOnFailure { undo in
                let machine = try await restore.create(&plan, undo: undo)
                progress(OperationStage(name: "boot", state: .running))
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
                progress(OperationStage(name: "clean up", state: .running))
                if let failure = await Task(operation: { await undo.run() }).value.first { throw failure }
            }
            return .with { $0.backup = Covey_V1_Backup(restore.backup) }
        }
    }

    /// Writes the newest stage of `body` a few times a second, and then its result.
    func streaming(
        to response: RPCWriter<Covey_V1_RestoreBackupResponse>,
        _ body: (@escaping @Sendable (OperationStage) -> Void) async throws -> Covey_V1_RestoreBackupResponse
    ) async throws {
        let (stages, input) = AsyncStream<OperationStage>.makeStream(bufferingPolicy: .bufferingNewest(1))
        async let relayed: Void = {
            for await stage in stages {
                try await response.write(.with { $0.stage = Covey_V1_OperationStage(stage) })
                // A download reports each block.
                try await Task.sleep(for: Self.progressInterval)
            }
        }()
        let result = try await body { input.yield($0) }
        input.finish()
        try await relayed
        try await response.write(result)
    }
}

extension VirtualMachine {
    /// Whether its health check passes, if it has one.
    var isHealthy: Bool {
        spec.health == nil || status.conditions.contains { $0.type == .healthy && $0.state == .yes }
    }
}
