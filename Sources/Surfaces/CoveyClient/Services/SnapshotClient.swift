internal import CoveyAPI
package import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var snapshots: SnapshotClient { SnapshotClient(client: self) } }

/// Snapshots.
package struct SnapshotClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Snapshots.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Asks for a snapshot of a machine.
    ///
    /// - Parameter snapshot: Its name; nil is the machine's with a number.
    /// - Returns: It, and what machines that begin with it do not get of the machine, a sentence each.
    package func create(
        of machine: String, as snapshot: String? = nil, labels: [String: String] = [:],
        requestID: String = CoveyClient.requestID()
    ) async throws -> (asked: Mutation<Snapshot>, left: [String]) {
        var message = Covey_V1_CreateSnapshotRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.machine = machine
        message.labels = labels
        if let snapshot { message.name = snapshot }
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.create(request, options: options)
            return (try mutation(answer), answer.left)
        }
    }

    /// A snapshot by name or id.
    package func get(_ name: String) async throws -> Snapshot {
        let request = Covey_V1_GetSnapshotRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable { try Snapshot(try await rpc.get(request, options: options)) }
    }

    /// All snapshots, by name.
    package func list() async throws -> [Snapshot] {
        try await client.pages { token in
            let message = Covey_V1_ListSnapshotsRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            let answer = try await rpc.list(message, options: options)
            return (try answer.items.map { try Snapshot($0) }, answer.nextPageToken)
        }
    }

    /// Asks for a snapshot to be deleted.
    package func delete(_ name: String, _ disposal: Disposal = .keep, requestID: String = CoveyClient.requestID())
        async throws -> Mutation<Snapshot>
    {
        try await client.deleting(name, id: \.subject.metadata.id) { reference in
            let request: Covey_V1_DeleteSnapshotRequest = .with {
                $0.tenant = tenant
                $0.requestID = requestID
                $0.name = reference
                $0.purge = disposal == .purge
                $0.discard = disposal == .keepIfPossible
            }
            return try mutation(try await rpc.delete(request, options: options))
        } readFirst: {
            Mutation(subject: try await get(name))
        }
    }

    /// Begins a new machine with a snapshot, or puts the machine that it is of back to it.
    ///
    /// - Parameters:
    ///   - newName: The new machine's name; nil is the snapshot's own machine, which has to be stopped.
    ///   - cold: Whether it boots from the disk, without the memory.
    ///   - overwritesVolumes: Confirms a revert to a snapshot that has volumes.
    ///   - discards: Whether it reverts also if the trash cannot keep the disks.
    package func restore(
        _ name: String, as newName: String? = nil, cold: Bool = false, _ claim: PoolClaim = PoolClaim(),
        overwritesVolumes: Bool = false, discards: Bool = false, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_RestoreSnapshotRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.name = name
        (message.cold, message.claim) = (cold, .init(claim))
        message.overwriteVolumes = overwritesVolumes
        message.discard = discards
        if let newName { message.newName = newName }
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.restore(request, options: options)
            return Mutation(
                subject: try VirtualMachine(answer.virtualMachine), operation: try Operation(answer.operation))
        }
    }

    /// Has snapshots of a machine taken by themselves while it runs; nil takes none any more.
    package func schedule(
        of machine: String, _ schedule: SnapshotSchedule?, requestID: String = CoveyClient.requestID()
    ) async throws -> VirtualMachine {
        var message = Covey_V1_ScheduleSnapshotsRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.machine = machine
        if let schedule { message.schedule = Covey_V1_SnapshotSchedule(schedule) }
        let request = message
        return try await client.repeatable { try VirtualMachine(try await rpc.schedule(request, options: options)) }
    }

    private func mutation(_ answer: Covey_V1_SnapshotMutation) throws -> Mutation<Snapshot> {
        Mutation(subject: try Snapshot(answer.snapshot), operation: try Operation(answer.operation))
    }

    /// A snapshot as one file, piece by piece.
    package func export(
        _ name: String, output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        let request = Covey_V1_ExportSnapshotRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        try await client.once {
            try await rpc.export(request, options: streamOptions) { response in
                for try await part in response.messages { try await output([UInt8](part.data)) }
            }
        }
    }

    /// The snapshot, or its replica, on a node. `progress` gets the number of bytes that have been copied.
    package func replicate(
        _ name: String, to node: String, progress: @escaping @Sendable (Int64) -> Void
    ) async throws -> Snapshot {
        let request = Covey_V1_ReplicateSnapshotRequest.with { ($0.tenant, $0.name, $0.node) = (tenant, name, node) }
        return try await client.once {
            try await rpc.replicate(request, options: streamOptions) { response in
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
        as name: String? = nil, requestID: String = CoveyClient.requestID(),
        bytes: @escaping @Sendable () async throws -> [UInt8]?
    ) async throws -> (snapshot: Snapshot, obstacle: CoveyError?) {
        var header = Covey_V1_ImportSnapshotHeader()
        header.tenant = tenant
        header.requestID = requestID
        if let name { header.name = name }
        let first = Covey_V1_ImportSnapshotRequest.with { $0.header = header }
        // A stream cannot be sent twice, so this call is not repeated.
        return try await client.once {
            let answer = try await rpc.importSnapshot(options: streamOptions) { writer in
                try await writer.write(first)
                while let part = try await bytes() {
                    try await writer.write(.with { $0.data = Data(part) })
                }
            }
            return (try Snapshot(answer.snapshot), answer.hasObstacle ? try CoveyError(answer.obstacle) : nil)
        }
    }
}
