internal import CoveyModel
internal import FoundationEssentials

/// A manifest that we write ourselves, the same bytes for the same content.
struct SynthesisedManifest: Encodable {
    private let schemaVersion = 2
    private let mediaType: String
    private let config: Descriptor
    private let layers: [Descriptor]
    private let manifest: ImageManifestV2

    private enum CodingKeys: String, CodingKey { case schemaVersion, mediaType, config, layers }

    init(_ manifest: ImageManifestV2) {
        config = manifest.config
        mediaType = config.mediaType == MediaType.configuration ? MediaType.manifest : MediaType.dockerManifest
        layers = manifest.layers
        self.manifest = manifest
    }

    /// The manifest with its bytes and their digest.
    func bytes() throws -> FoundManifest {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let bytes = Array(try encoder.encode(self))
        return FoundManifest(manifest: manifest, digest: try ContentDigest.of(bytes), bytes: bytes)
    }
}
