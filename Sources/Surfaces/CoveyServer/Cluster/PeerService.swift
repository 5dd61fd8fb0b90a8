internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyTelemetry
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.peer.Peers`, which is served only to nodes.
struct PeerService: Covey_Peer_Peers.SimpleServiceProtocol {
    static let declaration = ServiceDeclaration(
        "covey.peer.Peers",
        [
            RPC("GetCAKey", MethodRule(.nodes)),
            RPC("GetSecretKey", MethodRule(.nodes)),
            RPC("PutSecretKey", MethodRule(.nodes)),
            RPC("PrepareMachine", MethodRule(.nodes)),
            RPC("PutCopy", MethodRule(.nodes)),
            RPC("DigestCopy", MethodRule(.nodes)),
            RPC("MigrateLive", MethodRule(.nodes)),
            RPC("ListFiles", MethodRule(.nodes)),
            RPC("ReadFile", MethodRule(.nodes)),
            RPC("CheckTrash", MethodRule(.nodes)),
        ])

    let nodes: Nodes
    let host: any ClusterHost
    let artifacts: any ArtifactSource
    let machines: any MachineReceiver
    let keys: NodeKeyRing?
    let local: ServiceContext

    func checkTrash(request: Covey_Peer_CheckTrashRequest, context: ServerContext) async throws
        -> Covey_Peer_CheckTrashResponse
    {
        let obstacle = try await local.gateway.trashObstacle(on: local.settings.node, to: TrashDemand(request))
        return .with { if let obstacle { $0.obstacle = obstacle } }
    }

    func getCAKey(request: Covey_Peer_GetCAKeyRequest, context: ServerContext) async throws
        -> Covey_Peer_GetCAKeyResponse
    {
        guard try await caller(context).spec.voter else { throw CoveyError(.denied, "only voters get the CA's key") }
        let key = try await host.signer().key(of: request.hasCertificate ? request.certificate : nil)
        return .with { $0.key = key }
    }

    func getSecretKey(request: Covey_Peer_SecretKeyID, context: ServerContext) async throws -> Covey_Peer_SecretKey {
        _ = try await caller(context)
        guard let key = try await keys.required.stored(request.id) else { throw CoveyError.notFound("key", request.id) }
        return .with { $0.key = Data(key.bytes) }
    }

    func putSecretKey(request: Covey_Peer_SecretKey, context: ServerContext) async throws -> Covey_Peer_SecretKeyID {
        guard let key = SecretKey(bytes: Array(request.key)) else { throw CoveyError(.invalid, "a key has 32 bytes") }
        try await keys.required.store(key)
        return .with { $0.id = key.id }
    }

    func listFiles(request: Covey_Peer_ArtifactReference, context: ServerContext) async throws
        -> Covey_Peer_ListFilesResponse
    {
        var response = Covey_Peer_ListFilesResponse()
        response.files = try await artifacts.files(of: try ArtifactID(request)).map { file in
            .with { ($0.name, $0.size, $0.digest) = (file.name, file.size, file.digest) }
        }
        return response
    }

    func readFile(
        request: Covey_Peer_ReadFileRequest, response: RPCWriter<Covey_Peer_FileChunk>, context: ServerContext
    ) async throws {
        try await artifacts.read(request.name, of: try ArtifactID(request.artifact), from: request.offset) {
            offset, bytes in
            try await response.write(.with { ($0.offset, $0.data) = (offset, Data(bytes)) })
        }
    }

    func prepareMachine(request: Covey_Peer_PrepareMachineRequest, context: ServerContext) async throws
        -> Covey_Peer_PrepareMachineResponse
    {
        let isReady = try await machines.prepare(
            for: try MachineID(wire: request.machine, "machine"), restoring: request.hasRun ? [UInt8](request.run) : nil
        )
        return .with { $0.ready = isReady }
    }

    func putCopy(request: RPCAsyncSequence<Covey_Peer_CopyPart, any Error>, context: ServerContext) async throws
        -> Covey_Peer_PutCopyResponse
    {
        let sender = try await caller(context).metadata.id
        // A sender that has lost power would hold the VM's copy, and with it the failover, until TCP gives up.
        let reader = RequestReader(request)
        try await machines.receive(try CopyHeader(try await reader.next()), from: sender) {
            let part = try await withDeadline(.seconds(30), "waiting for the next part of a copy") {
                try await reader.next()
            }
            .map { try CopyPart($0) }
            if case .data(_, let bytes) = part { Instrument.peerBytes.count("vm", by: bytes.count) }
            return part
        }
        return .init()
    }

    func digestCopy(request: Covey_Peer_CopyPart, response: RPCWriter<Covey_Peer_BlockDigests>, context: ServerContext)
        async throws
    {
        _ = try await caller(context)
        try await machines.digests(of: try CopyHeader(request)) { blocks in
            var message = Covey_Peer_BlockDigests()
            message.blocks = blocks.map { block in
                .with {
                    $0.file = block.file
                    $0.offset = block.offset
                    $0.value = Data(block.value)
                }
            }
            // As for a copy, a caller that has lost power must not hold up the failover.
            try await withDeadline(.seconds(30), "sending digests") { [message] in try await response.write(message) }
        }
    }

    func migrateLive(
        request: RPCAsyncSequence<Covey_Peer_LivePart, any Error>, response: RPCWriter<Covey_Peer_LivePart>,
        context: ServerContext
    ) async throws {
        let (sender, reader) = (try await caller(context).metadata.id, RequestReader(request))
        let link = LiveLink(
            send: { try await response.write(Covey_Peer_LivePart($0)) },
            next: { try await reader.next().map { try LivePart($0) } })
        try await machines.takeOver(try CopyHeader(try await reader.first().copy), from: sender, over: link)
    }

    private func caller(_ context: ServerContext) async throws -> Node {
        guard let node = Caller.current?.node else {
            throw CoveyError(.unauthenticated, "the caller is not a node")
        }
        return try await nodes.get(node)
    }
}

extension ArtifactID {
    fileprivate init(_ message: Covey_Peer_ArtifactReference) throws(CoveyError) {
        switch message.id {
        case .image(let id): self = .image(try ImageID(wire: id, "image"))
        case .kernel(let id): self = .kernel(try KernelID(wire: id, "kernel"))
        case nil: throw CoveyError(.invalid, "the request names neither an image nor a kernel")
        }
    }
}
