internal import CoveyModel
internal import CoveySystem

/// Debian's cloud kernel.
enum DebianKernelPackage {
    /// The paths of `linux-image-RELEASE`, and of the packages that it is split into, if any.
    typealias Files = (image: String, parts: [String])

    private static let meta = "linux-image-cloud-amd64"
    private static let imagePrefix = "linux-image-"
    /// In Debian 13's backports, `linux-image-RELEASE` is empty and depends on these packages of the same release. They
    /// hold the kernel, the modules, and the list of built-in modules.
    private static let partPrefixes = ["linux-binary-", "linux-modules-", "linux-base-"]

    /// Fetches the packages that hold the kernel and its modules.
    ///
    /// Errors: ``ErrorCode/unavailable`` where apt does not know them or cannot reach its mirror.
    static func download(into folder: String, from archive: DebianArchive = .host) async throws -> Files {
        try await archive.fetching("Debian's cloud kernel") { try await fetch(into: folder, from: archive) }
    }

    private static func fetch(into folder: String, from archive: DebianArchive) async throws -> Files {
        guard let image = dependency(in: try await archive.records(of: [meta])) else {
            throw CoveyError(.failure, "\(meta) does not depend on a kernel package")
        }
        let parts = parts(of: image, in: try await archive.records(of: [image]))
        try await archive.download([image] + parts, into: folder)
        let files = try await BlockingPool().run { _ in try listFolder(folder) }
        func path(_ package: String) throws -> String {
            guard let file = files.first(where: { $0.hasPrefix("\(package)_") && $0.hasSuffix(".deb") }) else {
                throw CoveyError(.failure, "apt-get fetched nothing for \(package)")
            }
            return "\(folder)/\(file)"
        }
        return (try path(image), try parts.map(path))
    }

    /// The kernel package among the dependencies of a control record (deb-control(5)).
    static func dependency(in record: String) -> String? {
        dependencies(in: record).first { $0.hasPrefix(imagePrefix) }
    }

    /// The packages that a `linux-image` package is split into, by its control record; empty if it is not split.
    private static func parts(of image: String, in record: String) -> [String] {
        let release = image.dropFirst(imagePrefix.count)
        let dependencies = dependencies(in: record)
        return partPrefixes.map { "\($0)\(release)" }.filter { dependencies.contains($0) }
    }

    /// The valid package names in a record's `Depends` field.
    private static func dependencies(in record: String) -> [String] {
        record.split(separator: "\n").filter { $0.hasPrefix("Depends:") }
            .flatMap { $0.dropFirst("Depends:".count).split(whereSeparator: { ",|".contains($0) }) }
            .map { String($0.split(separator: " ").first ?? "") }
            .filter { $0.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || "+.-".contains($0)) } }
    }
}
