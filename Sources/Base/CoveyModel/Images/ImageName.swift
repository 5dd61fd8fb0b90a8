/// Where an image comes from that a VM names and that is not present.
package enum ImageName {
    /// Built on first use.
    package static let builtIn = "busybox"

    private static let untaggedPrefix = "untagged/"

    /// The name of an image that has none of a user's.
    package static func untagged(_ unique: String) -> String { untaggedPrefix + unique }

    package static func isUntagged(_ name: String) -> Bool {
        name.hasPrefix(untaggedPrefix) && ImageID(String(name.dropFirst(untaggedPrefix.count))) != nil
    }

    /// `app:latest` for `app`, and the reverse. `busybox` and `debian` are not Docker Hub's images, and have none.
    package static func synonym(of name: String) -> String? {
        let bare = name.hasSuffix(":latest") ? String(name.dropLast(":latest".count)) : name
        guard bare != builtIn, !isDebian(bare), let parsed = try? ImageReference(bare), parsed.tag == nil,
            parsed.digest == nil
        else { return nil }
        return bare == name ? "\(name):latest" : bare
    }

    /// Whether it is made by `covey image build`.
    package static func isDebian(_ name: String) -> Bool { name == "debian" || name.hasPrefix("debian:") }

    /// What a registry is asked for; nil for an image that is built here, and for a name that is no reference.
    package static func reference(_ name: String) -> ImageReference? {
        BuiltInImage(rawValue: name) != nil || isDebian(name) ? nil : try? ImageReference(name)
    }

    /// The error of a pull, for a caller who asked for a VM. If the registry is down, the image counts as missing.
    package static func explain(_ error: CoveyError, pulling name: String) -> CoveyError {
        guard error.code == .unavailable else { return error }
        return CoveyError(
            .notFound, "image \(name) is not present and could not be pulled",
            remedy: error.remedy.map { "list local images with covey image ls; \($0)" },
            resource: ResourceReference("image", name), cause: error)
    }
}
