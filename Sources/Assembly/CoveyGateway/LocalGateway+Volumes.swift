package import CoveyModel
internal import CoveyNode
package import CoveyServer

/// Volumes as single files.
extension LocalGateway {
    package func exportVolume(
        on node: NodeID, _ volume: Volume, output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        try await check(node)
        try await agent.volumeTransfer.export(volume, output: output)
    }

    package func unpackVolume(
        on node: NodeID, in spool: SpoolToken, isImage: Bool
    ) async throws -> (manifest: VolumeManifest, size: ByteCount) {
        try await check(node)
        return try await agent.volumeTransfer.unpack("\(spool)", isImage: isImage)
    }
}
