internal import CoveyAPI
package import CoveyModel
internal import CoveyRepositories
package import CoveyStorage
internal import CoveySystem
internal import CoveyTelemetry
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension PeerPool: ArtifactPeers {
    package func sources(owner: NodeID?) async throws -> [(name: String, source: any ArtifactSource)] {
        let present = try await nodes.present()
        return try await nodes.list().items
            .filter { $0.metadata.id != local && present.contains($0.metadata.id) }
            .sorted { $0.metadata.id == owner && $1.metadata.id != owner }
            .map { ($0.metadata.name, PeerArtifacts(pool: self, node: $0.metadata.id)) }
    }
}

/// The images and kernels of another node.
private struct PeerArtifacts: ArtifactSource {
    let pool: PeerPool
    let node: NodeID

    func files(of artifact: ArtifactID) async throws -> [TransferFile] {
        var options = PeerPool.options
        // The peer computes digests first.
        options.timeout = PeerPool.stallLimit
        return try await pool.call(node) { client in
            try await Covey_Peer_Peers.Client(wrapping: client).listFiles(reference(artifact), options: options).files
                .map { TransferFile(name: $0.name, size: $0.size, digest: $0.digest) }
        }
    }

    func read(
        _ name: String, of artifact: ArtifactID, from offset: Int64,
        into sink: @escaping @Sendable (Int64, [UInt8]) async throws -> Void
    ) async throws {
        let request = Covey_Peer_ReadFileRequest.with {
            ($0.artifact, $0.name, $0.offset) = (reference(artifact), name, offset)
        }
        try await withStallLimit(PeerPool.stallLimit, "the transfer of \(name)") { progressed in
            try await pool.call(node) { client in
                try await Covey_Peer_Peers.Client(wrapping: client).readFile(request, options: PeerPool.streamOptions) {
                    for try await chunk in $0.messages {
                        try await sink(chunk.offset, [UInt8](chunk.data))
                        Instrument.peerBytes.count("artifact", by: chunk.data.count)
                        progressed()
                    }
                }
            }
        }
    }

    private func reference(_ artifact: ArtifactID) -> Covey_Peer_ArtifactReference {
        switch artifact {
        case .image(let id): .with { $0.image = "\(id)" }
        case .kernel(let id): .with { $0.kernel = "\(id)" }
        }
    }
}
