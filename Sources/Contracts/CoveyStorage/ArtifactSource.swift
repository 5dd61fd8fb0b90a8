package import CoveyModel

/// An image or a kernel.
package enum ArtifactID: Hashable, Sendable, CustomStringConvertible {
    case image(ImageID)
    case kernel(KernelID)

    /// The id alone.
    package var description: String {
        switch self {
        case .image(let id): "\(id)"
        case .kernel(let id): "\(id)"
        }
    }
}

/// A file of an image or a kernel, as it is sent to another node.
package struct TransferFile: Hashable, Codable, Sendable {
    /// Its name, without a directory.
    package var name: String
    /// Its length, holes included.
    package var size: Int64
    /// `sha256:` and the digest of its content.
    package var digest: String

    /// Describes a file.
    package init(name: String, size: Int64, digest: String) {
        self.name = name
        self.size = size
        self.digest = digest
    }
}

/// The images and kernels that a node has.
package protocol ArtifactSource: Sendable {
    /// Errors: ``ErrorCode/notFound`` if the node does not have it.
    func files(of artifact: ArtifactID) async throws -> [TransferFile]

    /// Passes a file's data from an offset to `sink`, in order and with each piece's offset. Holes are left out.
    func read(
        _ name: String, of artifact: ArtifactID, from offset: Int64,
        into sink: @escaping @Sendable (Int64, [UInt8]) async throws -> Void
    ) async throws
}

/// The other nodes of a cluster.
package protocol ArtifactPeers: Sendable {
    /// The nodes that send heartbeats, with `owner` first.
    func sources(owner: NodeID?) async throws -> [(name: String, source: any ArtifactSource)]
}

/// Gets the bytes that are done, and the total.
package typealias TransferProgress = @Sendable (Int64, Int64) -> Void

/// Copies images and kernels to this node.
package protocol ArtifactFetcher: Sendable {
    /// Copies one byte for byte from any node that has it, continuing an earlier attempt.
    ///
    /// - Parameters:
    ///   - digest: What the record says of its file system or ELF file.
    ///   - progress: Gets the position in its files and their total size, holes included.
    /// - Throws: ``ErrorCode/unavailable`` with each node's reason if none can provide it.
    func fetch(_ artifact: ArtifactID, digest: String?, owner: NodeID?, progress: @escaping TransferProgress)
        async throws
}
