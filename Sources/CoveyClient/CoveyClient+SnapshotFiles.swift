internal import CoveyAPI
package import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient {
    /// A snapshot as one file, piece by piece.
    package func exportSnapshot(
        _ name: String, output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        var message = Covey_V1_ExportSnapshotRequest()
        message.tenant = tenant
        message.name = name
        let request = message
        try await once {
            try await snapshots.export(request, options: streamOptions) { response in
                for try await part in response.messages { try await output([UInt8](part.data)) }
            }
        }
    }

    /// The snapshot, or its replica, on a node. `progress` gets the number of bytes that have been copied.
    package func replicateSnapshot(
        _ name: String, to node: String, progress: @escaping @Sendable (Int64) -> Void
    ) async throws -> Snapshot {
        let request = Covey_V1_ReplicateSnapshotRequest.with { ($0.tenant, $0.name, $0.node) = (tenant, name, node) }
        return try await once {
            try await snapshots.replicate(request, options: streamOptions) { response in
                for try await message in response.messages {
                    if message.hasSnapshot { return try Snapshot(message.snapshot) }
                    progress(message.bytes)
                }
                throw CoveyError(.unavailable, "the copy of snapshot \(name) was interrupted")
            }
        }
    }

    /// Makes a snapshot of a file.
    ///
    /// - Parameters:
    ///   - name: Nil is the name that it had.
    ///   - bytes: Waits for the next bytes; nil at the end.
    /// - Returns: It, and why its memory cannot be gone on with there; nil where it can, or there is none.
    package func importSnapshot(
        as name: String? = nil, requestID: String = requestID(), bytes: @escaping @Sendable () async throws -> [UInt8]?
    ) async throws -> (snapshot: Snapshot, obstacle: CoveyError?) {
        var header = Covey_V1_ImportSnapshotHeader()
        header.tenant = tenant
        header.requestID = requestID
        if let name { header.name = name }
        var message = Covey_V1_ImportSnapshotRequest()
        message.header = header
        let first = message
        // A stream cannot be sent twice, so this call is not repeated.
        return try await once {
            let answer = try await snapshots.importSnapshot(options: streamOptions) { writer in
                try await writer.write(first)
                while let part = try await bytes() {
                    var message = Covey_V1_ImportSnapshotRequest()
                    message.data = Data(part)
                    try await writer.write(message)
                }
            }
            return (try Snapshot(answer.snapshot), answer.hasObstacle ? try CoveyError(answer.obstacle) : nil)
        }
    }
}
