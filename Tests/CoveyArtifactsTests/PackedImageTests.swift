import CoveyModel
import CoveyStorage
import CoveySystem
import Testing

@testable import CoveyArtifacts

@Suite(.timeLimit(.minutes(5)))
struct PackedImageTests {
    private struct Pair {
        let store: ImageStore
        let base: ImageID = newID()
        let id: ImageID = newID()
        let content: [UInt8]

        var directory: String { store.folder.path(id) }

        init(in root: String) throws {
            func blocks(_ values: [UInt8]) -> [UInt8] { values.flatMap { [UInt8](repeating: $0, count: 4096) } }
            store = ImageStore(root: root)
            content = blocks([200, 0, 201] + Array(1...60) + [202, 0])
            try add(base, blocks(Array(1...64)))
            try add(id, content)
        }

        private func add(_ id: ImageID, _ bytes: [UInt8]) throws {
            let disk = try store.folder.stage(id) + "/root.ext4"
            try writeFileAtomically(disk, bytes)
            let origin = ImageOrigin(
                reference: "", manifestDigest: "\(id)", configurationDigest: "",
                layers: [ImageLayer(digest: "common", size: ByteCount(9), mediaType: "")], history: [])
            try store.folder.publish(
                id,
                ImageManifest(
                    version: 1, file: "root.ext4", size: Int64(bytes.count), digest: Digest.image(disk, Cancellation()),
                    configuration: ImageConfiguration(), origin: origin))
        }
    }

    @Test(
        "a packed image keeps only its own blocks, and is whole again for any use after its base is removed",
        arguments: ["run", "tag", "transfer"])
    func roundTrip(use: String) async throws {
        try await withScratch { root in
            let pair = try Pair(in: root)
            try await pair.store.pack(pair.id) { false }
            #expect(fileExists("\(pair.directory)/root.ext4"))
            try await pair.store.pack(pair.id) { true }
            #expect(try listFolder(pair.directory).sorted() == ["base.ext4", "manifest.json", "root.delta"])
            #expect(try FileFacts("\(pair.directory)/root.delta").size == 3 * 4096 + 65 * 4)
            try await pair.store.remove(pair.base)
            #expect(try await pair.store.sweep(keeping: [pair.id]) == [])
            // What a killed daemon leaves of an unpacking.
            try writeFileAtomically("\(pair.directory)/root.ext4", [1])
            switch use {
            case "run": _ = try await pair.store.image(pair.id)
            case "tag": #expect(try await fileExists(pair.store.link(newID(), to: pair.id).path))
            default:
                let shelf = ArtifactShelf(images: pair.store, kernels: KernelStore(root: "\(root)/kernels", agent: ""))
                #expect(try await shelf.files(of: .image(pair.id)).map(\.name) == ["manifest.json", "root.ext4"])
            }
            #expect(try listFolder(pair.directory).sorted() == ["manifest.json", "root.ext4"])
            #expect(try readFile("\(pair.directory)/root.ext4", limit: 1 << 20) == pair.content)
            #expect(try pair.store.folder.load(pair.id)?.version == 1)
        }
    }

    @Test("a damaged delta is reported, and gives no disk")
    func damaged() async throws {
        try await withScratch { root in
            let pair = try Pair(in: root)
            try await pair.store.pack(pair.id) { true }
            let delta = "\(pair.directory)/root.delta"
            try writeFileAtomically(delta, readFile(delta, limit: 1 << 20).reversed())
            let error = await #expect(throws: CoveyError.self) { try await pair.store.image(pair.id) }
            #expect(error?.code == .corrupt && !fileExists("\(pair.directory)/root.ext4"))
            try await pair.store.remove(pair.id)
            #expect(!fileExists(pair.directory))
        }
    }
}
