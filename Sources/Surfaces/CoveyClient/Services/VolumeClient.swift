internal import CoveyAPI
package import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var volumes: VolumeClient { VolumeClient(client: self) } }

/// Volumes.
package struct VolumeClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Volumes.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Asks for a volume.
    package func create(
        _ name: String, size: ByteCount, format: VolumeFormat = .ext4, labels: [String: String] = [:],
        on node: String? = nil, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Volume> {
        var message = Covey_V1_CreateVolumeRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.name = name
        message.labels = labels
        message.sizeBytes = size.bytes
        message.format = format.wire
        if let node { message.node = node }
        let request = message
        return try await client.repeatable { try mutation(try await rpc.create(request, options: options)) }
    }

    /// A volume by name or id.
    package func get(_ name: String) async throws -> Volume {
        let request = Covey_V1_GetVolumeRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable { try Volume(try await rpc.get(request, options: options)) }
    }

    /// All volumes, by name.
    package func list() async throws -> [Volume] {
        try await client.pages { token in
            let message = Covey_V1_ListVolumesRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            let answer = try await rpc.list(message, options: options)
            return (try answer.items.map { try Volume($0) }, answer.nextPageToken)
        }
    }

    /// Asks for a volume to be deleted.
    ///
    /// - Parameter isPruned: Whether no user has named it, so that a stack file or a backup schedule keeps it.
    package func delete(
        _ name: String, _ disposal: Disposal = .keep, isPruned: Bool = false,
        requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Volume> {
        try await client.deleting(name, id: \.subject.metadata.id) { reference in
            let request: Covey_V1_DeleteVolumeRequest = .with {
                $0.tenant = tenant
                $0.requestID = requestID
                $0.name = reference
                $0.purge = disposal == .purge
                $0.discard = disposal == .keepIfPossible
                $0.prune = isPruned
            }
            return try mutation(try await rpc.delete(request, options: options))
        } readFirst: {
            Mutation(subject: try await get(name))
        }
    }

    /// Deletes the anonymous volumes of a VM that is gone, except those that another VM uses.
    ///
    /// - Returns: Why some stay, for people.
    @discardableResult
    package func deleteAnonymous(of machine: VirtualMachine) async throws -> [String] {
        var notes: [String] = []
        for id in machine.spec.declaredVolumes.filter(\.anonymous).compactMap(\.volumeID) {
            do { try await client.operations.complete(delete("\(id)")) } catch let error as CoveyError
                where error.code == .conflict || error.code == .notFound
            { if error.code == .conflict { notes.append("\(error.message), so it stays") } }
        }
        return notes
    }

    /// Asks for a volume to grow.
    package func resize(
        _ name: String, to size: ByteCount, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Volume> {
        let request = Covey_V1_ResizeVolumeRequest.with {
            ($0.tenant, $0.requestID, $0.name, $0.sizeBytes) = (tenant, requestID, name, size.bytes)
        }
        return try await client.repeatable { try mutation(try await rpc.resize(request, options: options)) }
    }

    /// Protects a volume against deletion, or removes that protection.
    package func protect(_ name: String, off: Bool) async throws -> Volume {
        let request = Covey_V1_ProtectVolumeRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.off = off
        }
        return try await client.repeatable { try Volume(try await rpc.protect(request, options: options)) }
    }

    /// Ends the replication or the backup schedule that a volume has kept from an earlier VM.
    package func unprotect(_ name: String, replica: Bool, backups: Bool) async throws -> Volume {
        let request = Covey_V1_UnprotectVolumeRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.replica = replica
            $0.backups = backups
        }
        return try await client.repeatable { try Volume(try await rpc.unprotect(request, options: options)) }
    }

    /// Asks for a copy of a volume as a new one.
    package func snapshot(
        _ name: String, as snapshot: String, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Volume> {
        let request = Covey_V1_SnapshotVolumeRequest.with {
            ($0.tenant, $0.requestID, $0.name, $0.snapshot) = (tenant, requestID, name, snapshot)
        }
        return try await client.repeatable { try mutation(try await rpc.snapshot(request, options: options)) }
    }

    /// Gives a volume to a machine.
    package func attach(
        _ name: String, to machine: String, at path: String, readOnly: Bool, requestID: String = CoveyClient.requestID()
    ) async throws -> (volume: Volume, machine: VirtualMachine) {
        var message = Covey_V1_AttachVolumeRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.name = name
        message.machine = machine
        message.path = path
        message.readOnly = readOnly
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.attach(request, options: options)
            return (try Volume(answer.volume), try VirtualMachine(answer.virtualMachine))
        }
    }

    /// Takes a volume from a machine.
    package func detach(
        _ name: String, from machine: String, requestID: String = CoveyClient.requestID()
    ) async throws -> (volume: Volume, machine: VirtualMachine) {
        let request = Covey_V1_DetachVolumeRequest.with {
            ($0.tenant, $0.requestID, $0.name, $0.machine) = (tenant, requestID, name, machine)
        }
        return try await client.repeatable {
            let answer = try await rpc.detach(request, options: options)
            return (try Volume(answer.volume), try VirtualMachine(answer.virtualMachine))
        }
    }

    /// A volume as one file, piece by piece.
    package func export(_ name: String, output: @escaping @Sendable ([UInt8]) async throws -> Void) async throws {
        var message = Covey_V1_ExportVolumeRequest()
        message.tenant = tenant
        message.name = name
        try await client.once { [request = message] in
            try await rpc.export(request, options: streamOptions) { response in
                for try await part in response.messages { try await output([UInt8](part.data)) }
            }
        }
    }

    /// Asks for a volume with the content of a file.
    ///
    /// - Parameters:
    ///   - name: Nil is the name in an exported file.
    ///   - isImage: Whether the file is a raw disk image instead of an exported volume.
    ///   - pieces: Waits for the next piece; nil at the end.
    package func importVolume(
        as name: String? = nil, isImage: Bool = false, labels: [String: String] = [:], on node: String? = nil,
        requestID: String = CoveyClient.requestID(), pieces: @escaping @Sendable () async throws -> FilePiece?
    ) async throws -> Mutation<Volume> {
        var header = Covey_V1_ImportVolumeHeader()
        header.tenant = tenant
        header.requestID = requestID
        header.labels = labels
        header.image = isImage
        if let name { header.name = name }
        if let node { header.node = node }
        let first = Covey_V1_ImportVolumeRequest.with { $0.header = header }
        // A stream cannot be sent twice, so this call is not repeated.
        return try await client.once {
            let answer = try await rpc.importVolume(options: streamOptions) { writer in
                try await writer.write(first)
                while let piece = try await pieces() {
                    switch piece {
                    case .bytes(let bytes): try await writer.write(.with { $0.data = Data(bytes) })
                    case .zeros(let count): try await writer.write(.with { $0.zeros = count })
                    }
                }
            }
            return try mutation(answer)
        }
    }

    private func mutation(_ answer: Covey_V1_VolumeMutation) throws -> Mutation<Volume> {
        Mutation(subject: try Volume(answer.volume), operation: try Operation(answer.operation))
    }
}
