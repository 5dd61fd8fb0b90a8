internal import CCovey
internal import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// This node's images and kernels, as files for other nodes.
package struct ArtifactShelf: ArtifactSource {
    /// One artifact's directory, whatever its kind. Its closures block.
    struct Place: Sendable {
        let path: String
        let download: String
        /// The names of its files, each with the digest that its manifest records; nil if it is not here.
        let files: @Sendable () throws -> [String: String?]?
    }

    private static let chunk = 1 << 20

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
        var position = offset
        while let piece = try await pool.run({ [position] _ in
            try Self.data(of: "\(place.path)/\(name)", from: position)
        }) {
            // Zeros need not travel, whether or not they are a hole here.
            if piece.bytes.withUnsafeBytes(Self.hasData) { try await sink(piece.offset, piece.bytes) }
            position = piece.offset + Int64(piece.bytes.count)
        }
    }

    /// The next bytes that are not in a hole; nil at the end of the file.
    private static func data(of path: String, from offset: Int64) throws -> (offset: Int64, bytes: [UInt8])? {
        let file = try openFile(path, [.readOnly, .noFollow])
        let start = covey_next_data(file.raw, offset)
        if start < 0, errno == ENXIO { return nil }
        let end = start < 0 ? start : covey_next_hole(file.raw, start)
        guard end > start else { throw SystemError("lseek", path) }
        var bytes = [UInt8](repeating: 0, count: Int(min(end - start, Int64(chunk))))
        let count = try check("pread", path) { pread(file.raw, &bytes, bytes.count, Int(start)) }
        bytes.removeLast(bytes.count - count)
        return count == 0 ? nil : (start, bytes)
    }

    private static func hasData(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let base = bytes.baseAddress else { return false }
        return bytes[0] != 0 || memcmp(base, base + 1, bytes.count - 1) != 0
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
