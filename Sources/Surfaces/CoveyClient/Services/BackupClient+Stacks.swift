internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

/// Which stack is restored, and how. Empty names are the defaults.
package struct StackRestoreOptions: Sendable {
    package var stack = ""
    /// The id of a backup, instead of the stack's newest.
    package var backup = ""
    package var at: Timestamp?
    package var store = ""
    package var newName = ""
    package var node = ""
    package var starts = true
    package var keepsExisting = false
    package var dryRun = false
    package var replaces: Bool = false
    package var discards: Bool = false
    package var restore: RestoreOptions = RestoreOptions()

    package init() {}
}

extension BackupClient {
    /// The operation's target id is the backup's.
    package func create(ofStack name: String, in store: String = "", scope: BackupScope = BackupScope()) async throws
        -> Operation
    {
        let request = Covey_V1_CreateBackupRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.store = store
            if !scope.isEmpty { $0.scope = Covey_V1_BackupScope(scope) }
        }
        return try await client.repeatable { try Operation(try await rpc.createStack(request, options: options)) }
    }

    package func schedule(stack: String, _ change: BackupScheduleChange) async throws
        -> StackSummary
    {
        let request = scheduleRequest(stack, change)
        return try await client.repeatable { try StackSummary(try await rpc.scheduleStack(request, options: options)) }
    }

    /// - Parameter notes: Gets what differs from the original, most of it before anything is created.
    package func restoreStack(
        _ wanted: StackRestoreOptions, notes: @escaping @Sendable ([String]) -> Void, progress: @escaping Progress
    ) async throws -> StackSummary {
        let request = Covey_V1_RestoreStackRequest.with {
            $0.tenant = tenant
            $0.name = wanted.stack
            $0.backup = wanted.backup
            if let instant = wanted.at { $0.at = Google_Protobuf_Timestamp(instant) }
            $0.store = wanted.store
            $0.newName = wanted.newName
            $0.node = wanted.node
            $0.noStart = !wanted.starts
            $0.keepExisting = wanted.keepsExisting
            $0.dryRun = wanted.dryRun
            $0.replace = wanted.replaces
            $0.discard = wanted.discards
            $0.options = Covey_V1_RestoreOptions(wanted.restore)
        }
        let result = try await client.once {
            try await rpc.restoreStack(request, options: streamOptions) {
                try await self.result(of: $0, progress, notes: notes)
            }
        }
        if wanted.dryRun { notes(result.notes) }
        return try StackSummary(result.stack)
    }
}
