internal import CoveyModel
package import CoveyStorage
internal import CoveySystem

/// This node's images and kernels, as files for other nodes.
package struct ArtifactShelf: ArtifactSource {
    /// One artifact's directory, whatever its kind. Its closures block.
    struct Place: Sendable {
        let path: String
        let download: String
        /// The names of its files, each with the digest that its manifest records; nil if it is not here.
        let files: @Sendable () throws -> [String: String?]?
    }

    private let images: ImageStore
    private let kernels: KernelStore
    let pool = BlockingPool("covey-transfers")

    /// Creates a view of both stores.
    package init(images: ImageStore, kernels: KernelStore) {
        self.images = images
        self.kernels = kernels
    }

    func place(of artifact: ArtifactID) -> Place {
        switch artifact {
        case .image(let id): images.folder.place(id) { ($0.file, $0.digest) }
        case .kernel(let id): kernels.folder.place(id) { ($0.elf.name, $0.elf.digest) }
        }
    }

    package func files(of artifact: ArtifactID) async throws -> [TransferFile] {
        // A packed image is sent whole.
        if case .image(let id) = artifact { _ = try await ifFound { try await images.image(id) } }
        let place = place(of: artifact)
        return try await pool.run { cancellation in
            guard let files = try place.files() else { throw CoveyError(.notFound, "it has no copy") }
            return try files.sorted { $0.key < $1.key }.map { name, digest in
                let path = "\(place.path)/\(name)"
                return TransferFile(
                    name: name, size: try FileFacts(path).size, digest: try digest ?? Digest.file(path, cancellation))
            }
        }
    }

    package func read(
        _ name: String, of artifact: ArtifactID, from offset: Int64,
        into sink: @escaping @Sendable (Int64, [UInt8]) async throws -> Void
    ) async throws {
        let place = place(of: artifact)
        guard offset >= 0, try await pool.run({ _ in try place.files()?[name] }) != nil else {
            throw CoveyError(.notFound, "it has no such file")
        }
        try await SparseFile.read("\(place.path)/\(name)", from: offset, on: pool, into: sink)
    }
}

extension ArtifactFolder {
    fileprivate func place(
        _ id: Identifier<Subject>, content: @escaping @Sendable (Manifest) -> (name: String, digest: String)
    ) -> ArtifactShelf.Place where Subject: SendableMetatype {
        ArtifactShelf.Place(path: path(id), download: downloadPath(id)) {
            guard let manifest = try load(id) else { return nil }
            var files = manifest.files.mapValues { _ in String?.none }
            files[manifestName] = .some(nil)
            files[content(manifest).name] = content(manifest).digest
            return files
        }
    }
}
