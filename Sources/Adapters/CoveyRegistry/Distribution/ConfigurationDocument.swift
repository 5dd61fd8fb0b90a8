internal import CoveyModel
internal import FoundationEssentials

/// An image's configuration. Source: OCI image specification, config.md.
struct ConfigurationDocument: Decodable, Hashable, Sendable {
    struct Root: Codable, Hashable, Sendable {
        var type: String
        /// Docker omits it in an image without layers.
        private var listed: [String]?

        enum CodingKeys: String, CodingKey {
            case type
            case listed = "diff_ids"
        }

        var layers: [String] { listed ?? [] }

        /// The digests of the uncompressed layers. Errors: ``ErrorCode/corrupt``.
        func diffIDs() throws(CoveyError) -> [ContentDigest] {
            let digests = layers.compactMap { ContentDigest($0) }
            guard digests.count == layers.count else {
                throw ConfigurationDocument.corrupt("has a diff_id that is not a SHA-256 digest")
            }
            return digests
        }
    }

    struct Step: Codable, Hashable, Sendable {
        var created: String?
        var createdBy: String?
        var comment: String?
        var isEmpty: Bool?

        enum CodingKeys: String, CodingKey {
            case created
            case createdBy = "created_by"
            case comment
            case isEmpty = "empty_layer"
        }
    }

    var created: String?
    var architecture: String
    var os: String
    var config: ExecutionSettings?
    var rootfs: Root
    var history: [Step]?

    private static let mostSteps = 2000

    /// Reads a configuration for a platform and so many layers.
    ///
    /// Errors: ``ErrorCode/corrupt``, ``ErrorCode/unsupported`` for another platform.
    static func read(_ bytes: [UInt8], platform: Platform, layers: Int) throws(CoveyError) -> ConfigurationDocument {
        let document: ConfigurationDocument
        do { document = try JSONDecoder().decode(ConfigurationDocument.self, from: Data(bytes)) } catch {
            throw corrupt("cannot be read: \(Manifest.summary(error))")
        }
        guard document.os == platform.os, document.architecture == platform.architecture else {
            throw CoveyError(
                .unsupported, "the image is for \(document.os)/\(document.architecture), but this node is \(platform)",
                remedy: "use an image for \(platform)")
        }
        guard document.rootfs.type == "layers", document.rootfs.layers.count == layers else {
            throw corrupt("lists \(document.rootfs.layers.count) layers, but its manifest lists \(layers)")
        }
        return document
    }

    /// What it says of programs. Errors: ``ErrorCode/corrupt`` for texts that no program can be given.
    func programs() throws(CoveyError) -> ImageConfiguration {
        var image = config?.configuration ?? ImageConfiguration()
        var texts = image.entrypoint + image.command + [image.user ?? "", image.workingDirectory ?? ""]
        texts += image.environment.map { "\($0.key)=\($0.value)" }
        let total = texts.reduce(0) { $0 + $1.utf8.count + 1 }
        guard total <= 512 << 10, !texts.contains(where: { $0.utf8.contains(0) }) else {
            throw ConfigurationDocument.corrupt("has strings that cannot be passed to a process")
        }
        if image.environment["PATH"] == nil {
            image.environment["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        }
        return image
    }

    /// How it was made, for people: long texts are cut.
    var steps: [ImageStep] {
        (history ?? []).prefix(ConfigurationDocument.mostSteps).map { step in
            ImageStep(
                created: step.created.map { String($0.prefix(64)) },
                createdBy: step.createdBy.map { String($0.prefix(1000)) },
                comment: step.comment.map { String($0.prefix(200)) }, isEmpty: step.isEmpty ?? false)
        }
    }

    private static func corrupt(_ why: String) -> CoveyError {
        CoveyError(.corrupt, "the image's configuration \(why)", remedy: "report this to the image's publisher")
    }
}
