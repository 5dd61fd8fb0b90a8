import CoveyModel
import CoveyStorage
import CoveySystem
import FoundationEssentials
import Testing

@testable import CoveyRegistry

@Suite("Manifests that Covey writes", .timeLimit(.minutes(5)))
struct SynthesisedManifestTests {
    private struct Written: Decodable {
        var mediaType: String
        var config: Descriptor
        var layers: [Descriptor]

        var types: [String] { [mediaType, config.mediaType] + layers.map(\.mediaType) }
    }

    private static let docker = [MediaType.dockerManifest, MediaType.dockerConfiguration]
    private static let oci = [MediaType.manifest, MediaType.configuration]
    private static let cases: [(compressors: [String], types: [String])] = [
        (["gzip", "gzip"], docker + [MediaType.dockerLayerGzip, MediaType.dockerLayerGzip]),
        (["cat"], oci + [MediaType.layer]),
        (["cat", "gzip"], oci + [MediaType.layer, MediaType.layerGzip]),
        (["zstd", "gzip"], oci + [MediaType.layerZstd, MediaType.layerGzip]),
    ]

    private let puller: Puller

    init() throws { puller = try Puller(quickSettings()) }

    /// Loads an archive as `docker save` and a build write it, with a layer from each compressor.
    private func load(_ compressors: [String]) async throws -> UnpackedImage {
        var archive = TarBytes()
        var diffIDs: [String] = []
        let names = compressors.indices.map { "\(String(repeating: "\($0)", count: 64))/layer.tar" }
        for (name, compressor) in zip(names, compressors) {
            var layer = TarBytes()
            layer.add("file", Array(name.utf8))
            diffIDs.append(FakeRegistry.digest(layer.finished))
            let file = "\(puller.scratch.path)/layer"
            try writeFileAtomically(file, layer.finished)
            try await shell("\(compressor) < '\(file)' > '\(file).out'")
            archive.add(name, try readFile("\(file).out"))
        }
        let configuration =
            #"{"architecture":"amd64","os":"linux","config":{},"rootfs":{"type":"layers","diff_ids":\#(diffIDs)}}"#
        archive.add("blobs/configuration", Array(configuration.utf8))
        archive.add("manifest.json", Array(#"[{"Config":"blobs/configuration","Layers":\#(names)}]"#.utf8))
        return try await take(archive.finished, into: "loaded")
    }

    private func take(_ archive: [UInt8], into name: String) async throws -> UnpackedImage {
        let file = "\(puller.scratch.path)/\(name).tar"
        try writeFileAtomically(file, archive)
        let tree = try puller.scratch.folder(name)
        return try #require(try await puller.images.take(archive: file, name: name, into: tree) { _, _, _, _ in })
    }

    /// Expects the media types of the manifest, the configuration and the layers: stored, pushed and exported.
    private func expect(_ image: UnpackedImage, toHave types: [String]) async throws {
        let digest = try #require(ContentDigest(image.origin.manifestDigest))
        let stored = try readFile(puller.images.blobs.path(digest))
        #expect(try JSONDecoder().decode(Written.self, from: Data(stored)).types == types)
        #expect(image.origin.layers.map(\.mediaType) == Array(types.dropFirst(2)))

        let registry = try FakeServer { FakeServer.Answer(status: $0.method == "PUT" ? 201 : 200) }
        let target = RegistryPull(reference: "\(registry.host)/a/b:1", plainHTTP: true)
        try await puller.images.push(image.origin, to: target, nil)
        #expect(registry.seen.last?.headers["content-type"] == types.first)

        let exported = Guarded([UInt8]())
        try await puller.images.export(image.origin) { part in exported.use { $0 += part } }
        // An import fails if the index and the manifest disagree about the type.
        #expect(try await take(exported.use { $0 }, into: "exported").origin == image.origin)
    }

    @Test("a loaded or built image has a Docker manifest if all layers are gzip, and else an OCI one", arguments: cases)
    func loaded(compressors: [String], types: [String]) async throws {
        try await expect(try await load(compressors), toHave: types)
    }

    @Test("a committed image has an OCI manifest")
    func committed() async throws {
        var layer = TarBytes()
        layer.add("file", [1])
        let file = "\(puller.scratch.path)/root.tar"
        try writeFileAtomically(file, layer.finished)
        let tree = try puller.scratch.folder("committed")
        let image = try await puller.images.take(layer: file, configuration: "{}", into: tree) { _, _, _, _ in }
        try await expect(image, toHave: Self.oci + [MediaType.layer])
    }
}
