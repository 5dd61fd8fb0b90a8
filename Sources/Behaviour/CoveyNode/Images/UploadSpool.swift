package import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// The directories where uploads and downloads wait until they become an image, a kernel or a snapshot.
package struct UploadSpool: Sendable {
    /// A source names an upload as `spool:TOKEN:NAME`.
    static let prefix = "spool:"

    let node: NodeContext
    let images: Images
    let kernels: Kernels
    let snapshots: Snapshots

    /// The token of the partial copy of another node's snapshot, which is kept while that snapshot exists.
    package static func token(forCopyOf snapshot: SnapshotID) -> String { "copy-\(snapshot)" }

    /// The directory of one upload. For another kind of source, it does not exist.
    package func directory(_ source: String) -> String {
        let token = source.dropFirst(Self.prefix.count).prefix { $0 != ":" }
        let safe = token.filter { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }
        return "\(node.layout.uploads)/\(safe.isEmpty ? "none" : String(safe))"
    }

    /// The path of an upload. It keeps the client's file name, which errors show.
    package func path(_ source: String) -> String {
        let name = source.dropFirst(Self.prefix.count).drop { $0 != ":" }.dropFirst().prefix(100)
        let safe = name.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.+~".contains($0)) }.drop { $0 == "." }
        return "\(directory(source))/\(safe.isEmpty ? "kernel" : String(safe))"
    }

    /// Removes the uploads that no record needs. Call it before the API accepts any.
    package func sweep() async throws {
        let kernels = try await kernels.list()
        let images = try await images.list()
        guard kernels.setAside.isEmpty, images.setAside.isEmpty else { return }
        let copies = try await snapshots.list().items.map { Self.prefix + Self.token(forCopyOf: $0.metadata.id) }
        let needed = Set(kernels.items.flatMap { inputs(of: $0) }).union(images.items.flatMap { inputs(of: $0) })
            .union(copies.map(directory))
        let spool = parentFolder(directory(""))
        try await node.pool.run {
            for name in fileExists(spool) ? try listFolder(spool) : [] where !needed.contains("\(spool)/\(name)") {
                try removeTree("\(spool)/\(name)")
            }
        }
    }

    /// Where a catalog entry is downloaded to, by the id of the image or kernel.
    func downloadDirectory<Resource>(_ id: Identifier<Resource>) -> String { "\(node.layout.uploads)/fetch-\(id)" }

    func removeDownload<Resource>(_ id: Identifier<Resource>) async throws { try await remove([downloadDirectory(id)]) }
    func removeInputs(of image: Image) async throws { try await remove(inputs(of: image)) }
    func removeInputs(of kernel: Kernel) async throws { try await remove(inputs(of: kernel)) }

    private func inputs(of image: Image) -> [String] {
        let download = downloadDirectory(image.metadata.id)
        guard case .upload(_, let token, _) = image.spec.source else { return [download] }
        return [directory(Self.prefix + token), download]
    }

    private func inputs(of kernel: Kernel) -> [String] {
        [directory(kernel.spec.source), downloadDirectory(kernel.metadata.id)]
    }

    private func remove(_ directories: [String]) async throws {
        try await node.pool.run { for directory in directories { try removeTree(directory) } }
    }
}
