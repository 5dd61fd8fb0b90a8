internal import CoveyStorage
internal import CoveySystem
internal import Crypto

/// Cuts the ascending pieces of a disk into the blocks that nodes compare, and hashes those that are not all zeros.
struct BlockScanner {
    /// The last block of a disk is filled up with zeros.
    typealias Block = (offset: Int64, bytes: [UInt8], digest: [UInt8])

    private let pool: BlockingPool
    private var pending: [(offset: Int64, bytes: [UInt8])] = []

    init(on pool: BlockingPool) { self.pool = pool }

    /// Returns a batch of complete blocks now and then, and after each empty piece; otherwise nil.
    mutating func add(_ bytes: [UInt8], at offset: Int64) async throws -> [Block]? {
        try Task.checkCancellation()
        let size = BlockDigest.size
        var done = 0
        while done < bytes.count {
            let position = offset + Int64(done)
            let start = position - position % size
            if pending.last?.offset != start { pending.append((start, [UInt8](repeating: 0, count: Int(size)))) }
            let inside = Int(position - start)
            let count = min(Int(size) - inside, bytes.count - done)
            pending[pending.count - 1].bytes.replaceSubrange(inside..<inside + count, with: bytes[done..<done + count])
            done += count
        }
        guard pending.count > 32 || bytes.isEmpty else { return nil }
        return try await take(max(pending.count - 1, 0))
    }

    /// The remaining blocks.
    mutating func finish() async throws -> [Block] { try await take(pending.count) }

    private mutating func take(_ count: Int) async throws -> [Block] {
        let complete = Array(pending.prefix(count))
        pending.removeFirst(count)
        return try await pool.run { @Sendable () throws -> [Block] in
            complete.filter { !SparseFile.isZero($0.bytes) }.map {
                ($0.offset, $0.bytes, Array(SHA256.hash(data: $0.bytes)))
            }
        }
    }
}

extension BlockDigest {
    /// Hashes a file, however its holes lie. An empty batch shows the other node that this one is alive.
    static func hash(_ path: String, as name: String, on pool: BlockingPool, to sink: DigestSink) async throws {
        func digests(_ blocks: [BlockScanner.Block]) -> [BlockDigest] {
            blocks.map { BlockDigest(file: name, offset: $0.offset, value: $0.digest) }
        }
        var scanner = BlockScanner(on: pool)
        try await SparseFile.read(path, on: pool) { offset, bytes in
            if let blocks = try await scanner.add(bytes, at: offset) { try await sink(digests(blocks)) }
        }
        try await sink(digests(try await scanner.finish()))
    }
}
