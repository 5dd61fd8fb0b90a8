import CoveyArtifacts
import CoveyModel
import CoveyStorage
import CoveySystem
import Synchronization
import Testing

/// Another node's shelf behind a link that can break or damage data.
private final class Link: ArtifactSource, ArtifactPeers {
    enum Fault { case none, cut, flip }

    private let shelf: ArtifactShelf
    let fault = Mutex(Fault.none)
    let sent = Mutex(0)

    init(_ shelf: ArtifactShelf) { self.shelf = shelf }

    func sources(owner: NodeID?) -> [(name: String, source: any ArtifactSource)] { [("peer", self)] }

    func files(of artifact: ArtifactID) async throws -> [TransferFile] { try await shelf.files(of: artifact) }

    func read(
        _ name: String, of artifact: ArtifactID, from offset: Int64,
        into sink: @escaping @Sendable (Int64, [UInt8]) async throws -> Void
    ) async throws {
        try await shelf.read(name, of: artifact, from: offset) { [self] offset, bytes in
            var bytes = bytes
            let fault = fault.withLock { $0 }
            if fault == .cut, sent.withLock({ $0 }) > 1 << 20 { throw CoveyError(.unavailable, "the link broke") }
            if fault == .flip { bytes[0] ^= 1 }
            sent.withLock { $0 += bytes.count }
            try await sink(offset, bytes)
        }
    }
}

@Suite(.timeLimit(.minutes(10))) struct TransferTests {
    @Test("a copy is verified, sparse and resumed, and a damaged one never appears")
    func transfer() async throws {
        try await withScratch { folder in
            let kernels = KernelStore(root: "\(folder)/kernels", agent: "/bin/true")
            let (there, here) = (ImageStore(root: "\(folder)/there"), ImageStore(root: "\(folder)/here"))
            let id = ImageID(high: 1, low: 1)
            let original = try await there.build(id, from: .builtIn) { _, _, _, _ in }
            let link = Link(ArtifactShelf(images: there, kernels: kernels))
            let downloads = ArtifactDownloads(into: ArtifactShelf(images: here, kernels: kernels), from: link)
            func attempt(_ fault: Link.Fault, _ digest: String) async -> String? {
                link.fault.withLock { $0 = fault }
                link.sent.withLock { $0 = 0 }
                return await failure { try await downloads.fetch(.image(id), digest: digest, owner: nil) { _, _ in } }?
                    .message
            }
            #expect(await attempt(.none, "sha256:other")?.contains("peer: its copy differs") == true)
            #expect(await attempt(.flip, original.digest)?.contains("does not match its digest") == true)
            #expect(await attempt(.cut, original.digest)?.contains("peer: the link broke") == true)
            #expect(await failure { _ = try await here.image(id) }?.code == .notFound)

            link.fault.withLock { $0 = .none }
            let shares = Mutex<[Double]>([])
            try await downloads.fetch(.image(id), digest: original.digest, owner: nil) { done, total in
                shares.withLock { $0.append(Double(done) / Double(total)) }
            }
            let seen = shares.withLock { $0 }
            #expect(seen.count > 1 && seen == seen.sorted() && seen.last == 1)
            let copy = try await here.image(id)
            #expect(try readFile(copy.path, limit: 1 << 30) == readFile(original.path, limit: 1 << 30))
            // Both attempts together sent the data once.
            #expect(Int64(link.sent.withLock { $0 }) < original.allocated.bytes + 65536)
            #expect(copy.allocated.bytes <= original.allocated.bytes + 65536)
            #expect(try listFolder("\(folder)/here") == ["\(id)"])
            let outside = await failure { try await link.read("../x", of: .image(id), from: 0) { _, _ in } }
            #expect(outside?.code == .notFound)
        }
    }
}
