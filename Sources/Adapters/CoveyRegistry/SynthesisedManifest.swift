internal import CoveyModel
internal import FoundationEssentials

/// A manifest that we write ourselves, the same bytes for the same content.
struct SynthesisedManifest: Encodable {
    private let schemaVersion = 2
    private let mediaType: String
    private let config: Descriptor
    private let layers: [Descriptor]

    /// Takes descriptors with OCI media types. If all layers are gzip, it has Docker's types instead, as `docker push`
    /// would write. Docker's schema 2 defines no other layers, and Quay rejects a Docker manifest that has them.
    init(_ manifest: ImageManifestV2) {
        guard manifest.layers.allSatisfy({ $0.mediaType == MediaType.layerGzip }) else {
            mediaType = MediaType.manifest
            config = manifest.config
            layers = manifest.layers
            return
        }
        func retyped(_ blob: Descriptor, _ type: String) -> Descriptor {
            Descriptor(mediaType: type, digest: blob.digest, size: blob.size)
        }
        mediaType = MediaType.dockerManifest
        config = retyped(manifest.config, MediaType.dockerConfiguration)
        layers = manifest.layers.map { retyped($0, MediaType.dockerLayerGzip) }
    }

    /// The manifest with its bytes and their digest.
    func bytes() throws -> FoundManifest {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let bytes = Array(try encoder.encode(self))
        return FoundManifest(
            manifest: ImageManifestV2(config: config, layers: layers), digest: try ContentDigest.of(bytes), bytes: bytes
        )
    }
}
