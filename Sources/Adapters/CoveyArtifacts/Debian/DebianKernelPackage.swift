internal import CoveyModel
internal import CoveySystem

/// Debian's cloud kernel.
enum DebianKernelPackage {
    private static let meta = "linux-image-cloud-amd64"

    /// Fetches the package that holds the kernel. Returns its path.
    ///
    /// Errors: ``ErrorCode/unavailable`` where apt does not know it or cannot reach its mirror.
    static func download(into folder: String, from archive: DebianArchive = .host) async throws -> String {
        try await archive.fetching("Debian's cloud kernel") { try await fetch(into: folder, from: archive) }
    }

    private static func fetch(into folder: String, from archive: DebianArchive) async throws -> String {
        let record = try await archive.records(of: [meta])
        guard let package = dependency(in: record) else {
            throw CoveyError(.failure, "\(meta) does not depend on a kernel package")
        }
        try await archive.download([package], into: folder)
        let found = try await BlockingPool().run { _ in
            try listFolder(folder).first { $0.hasPrefix("\(package)_") && $0.hasSuffix(".deb") }
        }
        guard let found else { throw CoveyError(.failure, "apt-get fetched nothing for \(package)") }
        return "\(folder)/\(found)"
    }

    /// The kernel package among the dependencies of a control record (deb-control(5)).
    static func dependency(in record: String) -> String? {
        for line in record.split(separator: "\n") where line.hasPrefix("Depends:") {
            for part in line.dropFirst("Depends:".count).split(whereSeparator: { ",|".contains($0) }) {
                let name = part.split(separator: " ").first ?? ""
                let allowed = name.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || "+.-".contains($0)) }
                if name.hasPrefix("linux-image-"), allowed { return String(name) }
            }
        }
        return nil
    }
}
