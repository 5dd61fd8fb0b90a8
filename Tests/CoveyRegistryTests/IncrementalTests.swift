import CoveyModel
import CoveyStorage
import CoveySystem
import Testing

@testable import CoveyRegistry

@Suite("Transfers of what has changed", .timeLimit(.minutes(5)))
struct IncrementalTests {
    private let registry: FakeRegistry
    private let puller: Puller
    private let image: UnpackedImage

    init() async throws {
        registry = try FakeRegistry { _, answer in answer }
        puller = try Puller(quickSettings(plainHTTP: [registry.server.host]))
        image = try await puller.images.pull(
            RegistryPull(reference: registry.reference), into: puller.scratch.folder("first"),
            progress: { _, _, _, _ in })
    }

    @Test("an unchanged pull fetches no blob, and unpacks nothing")
    func unchanged() async throws {
        let before = registry.server.seen.count
        let tree = try puller.scratch.folder("second")
        let again = try await puller.images.pull(
            RegistryPull(reference: registry.reference), into: tree, unless: { _ in true }, progress: { _, _, _, _ in })
        #expect(try again.origin == image.origin && listFolder(tree).isEmpty)
        #expect(!registry.server.seen.dropFirst(before).contains { $0.path.contains("/blobs/") })
    }

    @Test("an archive may leave out stored layers only if its sender can read them")
    func storedLayers() async throws {
        func path(_ digest: String) -> String { "blobs/" + digest.replacing(":", with: "/") }
        let digest = try #require(ContentDigest(image.origin.configurationDigest))
        let configuration = try readFile(puller.images.blobs.path(digest))
        let layers = image.origin.layers.map(\.digest)
        var tar = TarBytes()
        for piece in [configuration[..<9], configuration[9...], []] { tar.add("blobs/piece", Array(piece)) }
        tar.add("manifest.json", Array(#"[{"Config": "\#(path("\(digest)"))", "Layers": \#(layers.map(path))}]"#.utf8))
        let file = "\(puller.scratch.path)/built.tar"
        try writeFileAtomically(file, tar.finished)
        let tree = try puller.scratch.folder("second")
        func take(known: [String]) async throws -> UnpackedImage? {
            try await puller.images.take(archive: file, name: "built", known: Set(known), into: tree) { _, _, _, _ in }
        }
        #expect(await failure { _ = try await take(known: []) }?.code == .corrupt)
        #expect(try await take(known: layers)?.origin.layers.map(\.digest) == layers)
        #expect(try listFolder(tree).sorted() == listFolder("\(puller.scratch.path)/first").sorted())
    }

    @Test("a push repeats an upload that has failed")
    func pushRetry() async throws {
        let uploads = Guarded(0)
        let missing = image.origin.configurationDigest
        let target = try FakeRegistry { request, _ in
            if request.path.hasSuffix("/uploads/") {
                return FakeServer.Answer(status: 202, headers: ["Location": "/part"])
            }
            if request.path.hasPrefix("/part") {
                return FakeServer.Answer(status: uploads.use { exchange(&$0, with: $0 + 1) } == 0 ? 503 : 201)
            }
            if request.path.hasSuffix(missing) { return FakeServer.Answer(status: 404) }
            return FakeServer.Answer(status: request.path.contains("/manifests/") ? 201 : 200)
        }
        try await puller.images.push(image.origin, to: RegistryPull(reference: target.reference, plainHTTP: true), nil)
        #expect(uploads.use { $0 } == 2)
    }
}
