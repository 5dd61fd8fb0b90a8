internal import CoveyAPI
package import CoveyModel
internal import CoveySystem
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var backups: BackupClient { BackupClient(client: self) } }

/// Backups and their stores. An empty store name means the default.
///
/// Calls that reach a store have no deadline here; the daemon ends them when they stall.
package struct BackupClient: ServiceClient {
    package typealias Progress = @Sendable (OperationStage) -> Void

    /// The result of a restore.
    package struct Restored: Sendable {
        package var machine: VirtualMachine
        /// Nil if it stays stopped.
        package var start: Operation?
        /// What differs from the original.
        package var notes: [String]
    }

    /// What a verification does beside reading.
    package struct VerifyOptions: Sendable {
        /// Whether the name is that of a stack, whose newest backup is taken.
        package var ofStack: Bool = false
        package var boots: Bool = false
        package var check: DrillCheck?
        package var directories: RestoreOptions = RestoreOptions()

        package init() {}
    }

    let client: CoveyClient
    private let proposals: Guarded<[DirectoryProposal]> = Guarded([])
    /// The host directories for which this value's last restore or drill was refused, since they were not accepted.
    package var unaccepted: [DirectoryProposal] { proposals.use { $0 } }
    var rpc: Covey_V1_Backups.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    init(client: CoveyClient) { self.client = client }

    package func addStore(
        _ name: String, at location: String, _ files: BackupCredentials.Files, replace: Bool = false
    ) async throws -> BackupStore {
        let request = Covey_V1_AddBackupStoreRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.location = location
            $0.files = files
            $0.replace = replace
        }
        return try await client.repeatable { try BackupStore(try await rpc.addStore(request, options: streamOptions)) }
    }

    package func stores() async throws -> [BackupStore] {
        try await client.pages { token in
            let request = Covey_V1_ListBackupStoresRequest.with {
                $0.tenant = tenant
                $0.pageToken = token
            }
            let response = try await rpc.listStores(request, options: options)
            return (try response.items.map { try BackupStore($0) }, response.nextPageToken)
        }
    }

    package func removeStore(_ name: String) async throws {
        let request = Covey_V1_RemoveBackupStoreRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
        }
        _ = try await client.repeatable { try await rpc.removeStore(request, options: options) }
    }

    /// The operation's target id is the backup's.
    package func create(of machine: String, in store: String = "", scope: BackupScope = BackupScope()) async throws
        -> Operation
    {
        let request = Covey_V1_CreateBackupRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = machine
            $0.store = store
            if !scope.isEmpty { $0.scope = Covey_V1_BackupScope(scope) }
        }
        return try await client.repeatable { try Operation(try await rpc.create(request, options: options)) }
    }

    package func schedule(_ machine: String, _ change: BackupScheduleChange) async throws
        -> VirtualMachine
    {
        let request = scheduleRequest(machine, change)
        return try await client.repeatable { try VirtualMachine(try await rpc.schedule(request, options: options)) }
    }

    /// The same for all VMs of a service.
    package func schedule(service: String, _ change: BackupScheduleChange) async throws
        -> ReplicatedService
    {
        let request = scheduleRequest(service, change)
        return try await client.repeatable {
            try ReplicatedService(try await rpc.scheduleService(request, options: options))
        }
    }

    func scheduleRequest(_ name: String, _ change: BackupScheduleChange) -> Covey_V1_ScheduleBackupsRequest {
        var request: Covey_V1_ScheduleBackupsRequest = Covey_V1_ScheduleBackupsRequest(change)
        request.tenant = tenant
        request.requestID = CoveyClient.requestID()
        request.name = name
        return request
    }

    /// The backups of a VM, or of all (empty), and why some stores could not be read.
    package func list(of machine: String = "", stack: String = "", in store: String = "") async throws -> (
        backups: [Backup], errors: [CoveyError]
    ) {
        let request = Covey_V1_ListBackupsRequest.with {
            $0.tenant = tenant
            $0.store = store
            $0.vm = machine
            $0.stack = stack
        }
        let response = try await client.repeatable { try await rpc.list(request, options: streamOptions) }
        return (try response.items.map { try Backup($0) }, try response.errors.map { try CoveyError($0) })
    }

    package func get(_ id: String, in store: String = "") async throws -> Backup {
        let request = Covey_V1_GetBackupRequest.with {
            $0.tenant = tenant
            $0.name = id
            $0.store = store
        }
        return try await client.repeatable { try Backup(try await rpc.get(request, options: streamOptions)) }
    }

    package func delete(_ id: String, in store: String = "") async throws -> Backup {
        let request = Covey_V1_DeleteBackupRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = id
            $0.store = store
        }
        return try await client.once { try Backup(try await rpc.delete(request, options: streamOptions)) }
    }

    /// Empty names are the defaults: the VM's old name, and the called node.
    package func restore(
        _ id: String, in store: String, as name: String, on node: String, starts: Bool,
        _ wanted: RestoreOptions = RestoreOptions(), progress: @escaping Progress
    ) async throws -> Restored {
        let request = Covey_V1_RestoreBackupRequest.with {
            $0.tenant = tenant
            $0.name = id
            $0.store = store
            $0.vm = name
            $0.node = node
            $0.noStart = !starts
            $0.options = Covey_V1_RestoreOptions(wanted)
        }
        let result = try await client.once {
            try await rpc.restore(request, options: streamOptions) { try await self.result(of: $0, progress) }
        }
        return Restored(
            machine: try VirtualMachine(result.virtualMachine),
            start: result.hasOperation ? try Operation(result.operation) : nil, notes: result.notes)
    }

    /// - Parameter service: Not empty puts them in the place of those of a replica; a `slot` of 0 is the backup's.
    package func restoreVolumes(
        _ id: String, in store: String, on node: String, replace: Bool, discard: Bool, service: String, slot: Int,
        progress: @escaping Progress
    ) async throws -> (volumes: [Volume], notes: [String]) {
        let request = Covey_V1_RestoreVolumesRequest.with {
            $0.tenant = tenant
            $0.name = id
            $0.store = store
            $0.node = node
            $0.replace = replace
            $0.discard = discard
            $0.service = service
            $0.slot = Int64(slot)
        }
        let result = try await client.once {
            try await rpc.restoreVolumes(request, options: streamOptions) { try await self.result(of: $0, progress) }
        }
        return (try result.volumes.map { try Volume($0) }, result.notes)
    }

    package func verify(
        _ id: String, in store: String, on node: String, within limit: Duration?,
        _ wanted: VerifyOptions = VerifyOptions(), progress: @escaping Progress
    ) async throws -> Backup {
        let request = Covey_V1_VerifyBackupRequest.with {
            $0.tenant = tenant
            $0.name = id
            $0.store = store
            $0.node = node
            $0.ofStack = wanted.ofStack
            $0.boot = wanted.boots
            if let check = wanted.check { $0.check = Covey_V1_DrillCheck(check) }
            $0.options = Covey_V1_RestoreOptions(wanted.directories)
            if let limit { $0.timeout = .init(milliseconds: limit.wholeMilliseconds) }
        }
        let result = try await client.once {
            try await rpc.verify(request, options: streamOptions) { try await self.result(of: $0, progress) }
        }
        return try Backup(result.backup)
    }

    /// - Parameter notes: Gets those that precede the work.
    func result(
        of response: StreamingClientResponse<Covey_V1_RestoreBackupResponse>, _ progress: Progress,
        notes: ([String]) -> Void = { _ in }
    ) async throws -> Covey_V1_RestoreBackupResponse {
        for try await message in response.messages {
            if message.hasBackup { return message }
            guard message.directories.isEmpty else {
                proposals.use { $0 = message.directories.map { DirectoryProposal($0) } }
                continue
            }
            if message.hasStage { progress(try OperationStage(message.stage)) } else { notes(message.notes) }
        }
        throw CoveyError(.unavailable, "the restore was interrupted")
    }
}
