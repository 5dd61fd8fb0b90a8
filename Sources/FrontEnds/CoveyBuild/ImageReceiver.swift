internal import CoveyArchive
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// A registry on a builder's loopback that takes one push, and writes it as an image archive.
///
/// It claims to have the layers that the tenant has, so that dockerd does not even read them.
final class ImageReceiver: Sendable {
    static let port: UInt16 = 5002
    /// dockerd remembers under this name which digest each layer has got.
    static let repository = "127.0.0.1:\(port)/built"
    private static let mostBlobs = 2000

    private let image: ContentDigest
    private let archive: ByteSink
    private let known: [String: Int64]
    private let received = Guarded([String: Int64]())
    private let writing = Turns<Int>()
    private let finished = Guarded(false)

    var isComplete: Bool { finished.use { $0 } }

    /// - Parameter known: The sizes of the blobs that need not be sent, by digest.
    init(_ image: ContentDigest, known: [String: Int64], archive: @escaping ByteSink) {
        self.image = image
        self.known = known
        self.archive = archive
    }

    /// Source: OCI distribution specification, "Pushing blobs".
    func respond(to request: inout MessageReader) async throws -> ResponseHead {
        let target = try RequestTarget(request.target)
        let last = target.path.last { !$0.isEmpty } ?? ""
        switch request.method {
        case "GET" where last == "v2": return .registry(200)
        case "HEAD":
            guard let size = known[last] ?? received.use({ $0[last] }) else { break }
            return .registry(200, length: size)
        case "POST": return Self.upload(size: 0)
        case "PATCH": return Self.upload(size: try await writeBlob(&request))
        case "PUT" where target.path.contains("manifests"):
            try await finish(manifest: request.json())
            // dockerd wants a digest here, and then computes its own.
            return .registry(201, ("Docker-Content-Digest", "\(image)"))
        case "PUT":
            // The daemon verifies the digest.
            guard let digest = target.query.first(where: { $0.name == "digest" })?.value, ContentDigest(digest) != nil,
                received.use({ $0.count }) < Self.mostBlobs
            else { break }
            received.use { $0[digest] = Int64(last) }
            return .registry(201)
        default: break
        }
        return .registry(404)
    }

    /// An upload is named by its size so far, which is all that has to be remembered of it.
    private static func upload(size: Int) -> ResponseHead {
        ResponseHead.registry(
            202, ("Location", "/v2/built/blobs/uploads/\(size)"), ("Docker-Upload-UUID", "\(size)"),
            ("Range", "0-\(max(size - 1, 0))"))
    }

    private func writeBlob(_ request: inout MessageReader) async throws -> Int {
        try await writing.run(0) {
            var size = 0
            do {
                while let part = try await request.next() {
                    size += part.count
                    try await write("blobs/piece", part)
                }
            } catch {
                // dockerd sends it again.
                try await write("blobs/piece", [])
                throw error
            }
            try await write("blobs/piece", [])
            return size
        }
    }

    private func finish(manifest: JSONValue) async throws {
        func path(_ digest: String) -> String { "blobs/" + digest.replacing(":", with: "/") }
        guard manifest["config"]?["digest"]?.text == "\(image)" else {
            throw CoveyError(.conflict, "the builder has sent another image")
        }
        let layers = (manifest["layers"]?.elements ?? []).map { path($0["digest"]?.text ?? "") }
        let index = JSONValue.array([.fields(["Config": path("\(image)"), "Layers": layers])])
        try await writing.run(0) {
            try await write("manifest.json", Array(index.encoded().utf8))
            try await archive(TarHeader.end)
        }
        finished.use { $0 = true }
    }

    private func write(_ name: String, _ content: [UInt8]) async throws {
        let size = Int64(content.count)
        let header = TarHeader.bytes(TarEntry(name: Array(name.utf8), kind: .file, size: size))
        try await archive(header + content + [UInt8](repeating: 0, count: TarHeader.padding(after: size)))
    }
}
