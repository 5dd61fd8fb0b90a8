internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The indexes and manifests that registries have sent, in files named `CONFIGURATION-DIGEST`. All methods block.
///
/// An entry belongs to an image's configuration rather than to its record. An index also changes when only another
/// platform is rebuilt, and the existing image, whose record names the old index, is then kept.
struct ManifestCache: Sendable {
    /// The most entries for one configuration.
    static let limit = 16

    let directory: String

    /// The file of an entry.
    func path(_ digest: ContentDigest, of configuration: ContentDigest) -> String {
        "\(directory)/\(configuration.hex)-\(digest.hex)"
    }

    /// The document with this digest, verified; nil if it is missing or damaged.
    func document(_ digest: ContentDigest) throws -> [UInt8]? {
        for entry in try entries() where entry.path.hasSuffix(digest.hex) {
            if let bytes = try read(entry.path), try ContentDigest.of(bytes) == digest { return bytes }
        }
        return nil
    }

    /// The unverified content of an entry; nil if it is missing or too large.
    func read(_ path: String) throws(SystemError) -> [UInt8]? {
        do throws(SystemError) { return try readFile(path, limit: Manifest.limit) } catch {
            guard error.isErrno(ENOENT) || error.isErrno(EFBIG) else { throw error }
            return nil
        }
    }

    /// If a configuration has more entries than the limit, removes all but those of `digests`.
    func trim(_ configuration: ContentDigest, keeping digests: [ContentDigest]) throws(SystemError) {
        let paths = try entries().filter { $0.configuration == configuration }.map(\.path)
        guard paths.count > Self.limit else { return }
        let kept = digests.map { path($0, of: configuration) }
        for path in paths where !kept.contains(path) { try removeFile(path) }
    }

    /// All entries.
    func entries() throws(SystemError) -> [(path: String, configuration: ContentDigest)] {
        guard fileExists(directory) else { return [] }
        return try listFolder(directory).compactMap { name in
            ContentDigest(hex: String(name.prefix { $0 != "-" })).map { ("\(directory)/\(name)", $0) }
        }
    }
}
