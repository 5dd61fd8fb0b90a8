import CoveyStorage
import CoveySystem
import Synchronization
import Testing

@testable import CoveyNode

@Suite("The digests of a disk's blocks")
struct BlockDigestTests {
    private final class Found: Sendable { let digests = Mutex<[BlockDigest]>([]) }

    private func digests(of writes: [(offset: Int64, bytes: [UInt8])]) async throws -> [BlockDigest] {
        let path = "/tmp/cvy-blocks-\(UInt64.random(in: .min ... .max))"
        defer { try? removeFile(path) }
        let file = try openFile(path, [.writeOnly, .create])
        for write in writes { try writeAll(file.raw, write.bytes, at: Int(write.offset), path) }
        let found = Found()
        try await BlockDigest.hash(path, as: "disk", on: BlockingPool()) { new in found.digests.withLock { $0 += new } }
        return found.digests.withLock(\.self)
    }

    @Test("they depend on the content, and not on where the holes are")
    func holes() async throws {
        let block = BlockDigest.size
        let writes: [(offset: Int64, bytes: [UInt8])] = [
            (5, [1]), (block - 1, [2, 3]), (block + 70_000, [4]), (40 * block, [5]),
        ]
        let sparse = try await digests(of: writes)
        #expect(sparse.map(\.offset) == [0, block, 40 * block])
        #expect(try await digests(of: [(0, [UInt8](repeating: 0, count: 42 * Int(block)))] + writes) == sparse)
        let changed = try await digests(of: writes + [(block + 9, [6])])
        #expect(zip(changed, sparse).map { $0 == $1 } == [true, false, true])
    }
}
