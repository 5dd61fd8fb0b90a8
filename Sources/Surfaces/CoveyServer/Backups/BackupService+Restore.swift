package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
package import GRPCCore
internal import SwiftProtobuf

extension BackupService {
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
            var plan = try await restore.plan(
                as: request.vm.isEmpty ? nil : request.vm, try RestoreOptions(request.options), starts: !request.noStart
            )
            try await plan.directories.requireAcceptance {
                try await response.write(Covey_V1_RestoreBackupResponse(proposing: $0))
            }
            let machine = try await UndoList.undoingOnFailure { try await restore.create(&plan, undo: $0) }
            var result = Covey_V1_RestoreBackupResponse()
            result.backup = Covey_V1_Backup(restore.backup)
            result.virtualMachine = Covey_V1_VirtualMachine(machine)
            if plan.machine.lacksDirectory {
                plan.machine.note("it is left stopped, since it lacks a shared directory")
            } else if !request.noStart {
                do { result.operation = Covey_V1_Operation(try await context.start(machine, call: call)) } catch let
                    error
                    as CoveyError
                {
                    throw error.with(context: "vm \(machine.metadata.name) is restored, but did not start")
                }
            }
            result.notes = plan.directories.notes + plan.machine.notes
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

extension Covey_V1_RestoreBackupResponse {
    init(proposing proposals: [DirectoryProposal]) {
        self.init()
        directories = proposals.map { Covey_V1_DirectoryProposal($0) }
    }
}

extension RestoredDirectories {
    /// Errors: ``ErrorCode/invalid`` if the caller has yet to accept a directory, after `propose` has got those.
    func requireAcceptance(_ propose: ([DirectoryProposal]) async throws -> Void) async throws {
        guard !proposals.isEmpty else { return }
        try await propose(proposals)
        throw CoveyError(
            .invalid, "the backup names directories of the host: \(proposals.map(\.target).abridged)",
            remedy: "accept them with --yes, or give each a place with --dir OLD=NEW",
            resource: ResourceReference("directory", proposals[0].path))
    }
}
