internal import CoveyArchive
package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Synchronization

extension RegistryImages {
    package func take(
        archive path: String, name: String, into folder: String, progress: @escaping ProgressHandler
    ) async throws -> UnpackedImage? {
        let isImage = try await pool.run { cancellation in try ImageArchive.isImage(path, name: name, cancellation) }
        guard isImage else { return nil }
        let platform = Platform.of(settings.architecture)
        let (found, taken) = try await pool.run { [blobs, settings] cancellation in
            let total = try FileFacts(path).size
            var archive = ImageArchive(blobs: blobs, settings: settings, name: name)
            do {
                try archive.read(path, cancellation) { progress("archive", $0, total, "bytes") }
                progress("archive", total, total, "bytes")
                return (try archive.image(platform), archive.taken)
            } catch {
                blobs.unmark(archive.taken)
                throw error
            }
        }
        let digests = taken + [found.manifest.digest]
        blobs.mark([found.manifest.digest])
        let hold = BlobHold { [blobs] in blobs.unmark(digests) }
        try checkSize(found.manifest.manifest)
        try await blobs.keep(found.manifest.bytes, as: found.manifest.digest)
        // A name in an archive may be a bare tag, which is no reference.
        let reference = found.reference.flatMap { $0.contains(":") || $0.contains("/") ? try? ImageReference($0) : nil }
        return try await unpack(
            found.manifest, reference: reference?.canonical ?? "", platform, into: folder, hold, progress
        ) { _, _ in }
    }

    package func export(
        _ origin: ImageOrigin, output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        let names = [origin.manifestDigest, origin.configurationDigest] + origin.layers.map(\.digest)
        var seen: Set<ContentDigest> = []
        let digests = names.compactMap { ContentDigest($0) }.filter { seen.insert($0).inserted }
        blobs.mark(digests)
        defer { blobs.unmark(digests) }
        let sizes = try await pool.run { [blobs] _ in
            try digests.map { digest in
                guard fileExists(blobs.path(digest)) else {
                    throw CoveyError.notFound(
                        "blob", digest.description, remedy: "fetch the image again: covey image rm, covey image pull")
                }
                return try FileFacts(blobs.path(digest)).size
            }
        }
        let manifestBytes = try await pool.run { [blobs] _ in
            try readFile(blobs.path(digests[0]), limit: Manifest.limit)
        }
        let index = try LayoutIndex(origin, manifest: digests[0], bytes: manifestBytes).bytes()
        func header(_ name: String, size: Int64) -> [UInt8] {
            TarHeader.bytes(TarEntry(name: Array(name.utf8), kind: .file, size: size))
        }
        func padding(after size: Int64) -> [UInt8] { Array(repeating: 0, count: TarHeader.padding(after: size)) }
        for (name, content) in [("oci-layout", Array(#"{"imageLayoutVersion":"1.0.0"}"#.utf8)), ("index.json", index)] {
            try await output(header(name, size: Int64(content.count)) + content + padding(after: Int64(content.count)))
        }
        for (digest, size) in zip(digests, sizes) {
            try await output(header("blobs/sha256/\(digest.hex)", size: size))
            let path = blobs.path(digest)
            let file = OpenBlob(try await pool.run { _ in try openFile(path, [.readOnly, .noFollow]).release() })
            while true {
                let part = try await pool.run { _ in try readSome(file.descriptor, limit: 512 << 10) ?? [] }
                if part.isEmpty { break }
                try await output(part)
            }
            try await output(padding(after: size))
        }
        try await output(TarHeader.end)
    }
}

/// A blob's descriptor, closed at its end.
private final class OpenBlob: Sendable {
    private let owned: FileDescriptor

    init(_ raw: Int32) { owned = FileDescriptor(owning: raw) }

    var descriptor: Int32 { owned.raw }
}

/// The index of a layout with one image.
private struct LayoutIndex: Encodable {
    private let schemaVersion = 2
    private let mediaType = MediaType.index
    private let manifests: [Descriptor]

    init(_ origin: ImageOrigin, manifest: ContentDigest, bytes: [UInt8]) throws {
        struct Typed: Decodable { var mediaType: String? }
        let type = try JSONDecoder().decode(Typed.self, from: Data(bytes)).mediaType ?? MediaType.manifest
        manifests = [
            Descriptor(
                mediaType: type, digest: manifest, size: Int64(bytes.count),
                annotations: origin.reference.isEmpty
                    ? nil : ["org.opencontainers.image.ref.name": origin.reference])
        ]
    }

    func bytes() throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(self))
    }
}
