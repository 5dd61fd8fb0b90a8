internal import CoveyArchive
package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Synchronization

extension RegistryImages {
    package func take(
        archive path: String, name: String, known: Set<String> = [], into folder: String,
        progress: @escaping ProgressHandler
    ) async throws -> UnpackedImage? {
        let isImage = try await pool.run { cancellation in try ImageArchive.isImage(path, name: name, cancellation) }
        guard isImage else { return nil }
        let platform = Platform.of(settings.architecture)
        let (found, taken) = try await pool.run { [blobs, settings] cancellation in
            let total = try FileFacts(path).size
            var archive = ImageArchive(blobs: blobs, settings: settings, name: name, known: known)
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

        var seen: Set<ContentDigest> = []
        let digests = origin.blobs.compactMap { ContentDigest($0) }.filter { seen.insert($0).inserted }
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
        let version = Array(#"{"imageLayoutVersion":"1.0.0"}"#.utf8)
        for (name, content) in [
            ("oci-layout", version), ("index.json", index), ("manifest.json", try origin.dockerIndex()),
        ] {
            try await output(header(name, size: Int64(content.count)) + content + padding(after: Int64(content.count)))
        }
        for (digest, size) in zip(digests, sizes) {
            try await output(header("blobs/sha256/\(digest.hex)", size: size))
            try await export(blob: digest, output: output)
            try await output(padding(after: size))
        }
        try await output(TarHeader.end)
    }

    package func export(blob: ContentDigest, output: @Sendable ([UInt8]) async throws -> Void) async throws {
        for try await part in BlobContent(path: blobs.path(blob), pool: pool) { try await output(part) }
    }

    package func take(
        layer path: String, configuration: String, into folder: String, progress: @escaping ProgressHandler
    ) async throws -> UnpackedImage {
        let platform = Platform.of(settings.architecture)
        let layer = try await pool.run { [blobs, settings] cancellation in
            let file = try openFile(path, [.readOnly, .noFollow])
            return try blobs.take(limit: settings.limits.download.bytes, cancellation) { add in
                while let part = try readSome(file.raw, limit: 1 << 20), !part.isEmpty { try part.withUnsafeBytes(add) }
            }
        }
        defer { blobs.unmark([layer.digest]) }
        let document = Array(
            """
            {"architecture":"\(platform.architecture)","os":"linux","config":\(configuration),\
            "rootfs":{"type":"layers","diff_ids":["\(layer.digest)"]},"history":[{"created_by":"covey"}]}
            """.utf8)
        let config = try await pool.run { [blobs] cancellation in
            try blobs.take(limit: .max, cancellation) { try document.withUnsafeBytes($0) }
        }
        defer { blobs.unmark([config.digest]) }
        let found = try SynthesisedManifest(
            ImageManifestV2(
                config: Descriptor(mediaType: MediaType.configuration, digest: config.digest, size: config.size),
                layers: [Descriptor(mediaType: MediaType.layer, digest: layer.digest, size: layer.size)])
        ).bytes()
        let digests = [layer.digest, config.digest, found.digest]
        blobs.mark(digests)
        let hold = BlobHold { [blobs] in blobs.unmark(digests) }
        try checkSize(found.manifest)
        try await blobs.keep(found.bytes, as: found.digest)
        return try await unpack(found, reference: "", platform, into: folder, hold, progress) { _, _ in }
    }
}

extension ImageOrigin {
    /// The `manifest.json` that `docker load` reads.
    fileprivate func dockerIndex() throws -> [UInt8] {
        func path(_ digest: String) -> JSONValue { .string("blobs/" + digest.replacing(":", with: "/")) }
        let tag = (try? ImageReference(reference)).flatMap { $0.digest == nil ? $0.familiar : nil }
        let entry: JSONValue = [
            "Config": path(configurationDigest), "Layers": .array(layers.map { path($0.digest) }),
            "RepoTags": tag.map { .array([.string($0)]) } ?? .null,
        ]
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode([entry]))
    }
}

/// The index of a layout with one image.
private struct LayoutIndex: Encodable {
    private let schemaVersion = 2
    private let mediaType = MediaType.index
    private let manifests: [Descriptor]

    init(_ origin: ImageOrigin, manifest: ContentDigest, bytes: [UInt8]) throws {
        let type = try MediaType.of(manifest: bytes)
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

extension MediaType {
    static func of(manifest bytes: [UInt8]) throws -> String {
        struct Typed: Decodable { var mediaType: String? }
        return try JSONDecoder().decode(Typed.self, from: Data(bytes)).mediaType ?? manifest
    }
}
