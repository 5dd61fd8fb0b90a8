internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Crypto
internal import Synchronization

/// Sends only the blocks in which disks that nobody writes to differ from a copy on another node. Both nodes read all data.
struct CopyDelta: Sendable {
    typealias Disk = (name: String, path: String)

    private final class Table: Sendable {
        let digests = Mutex<[String: [Int64: [UInt8]]]>([:])

        @Sendable func add(_ blocks: [BlockDigest]) {
            digests.withLock { digests in
                for block in blocks { digests[block.file, default: [:]][block.offset] = block.value }
            }
        }
    }

    let peers: any MachinePeers
    let pool: BlockingPool

    /// Returns the amount of data; nil if the node lacks the header's base, or is of an older version.
    func send(_ disks: [Disk], _ header: CopyHeader, to node: NodeID) async throws -> ByteCount? {
        guard let changes = try await changes(in: disks, header, on: node) else { return nil }
        try await peers.send(header, to: node) { sink in
            for disk in disks {
                let file = try await pool.run { SharedDescriptor(try openFile(disk.path, [.readOnly, .noFollow])) }
                let size = try await pool.run { try FileFacts(disk.path).size }
                try await sink(.file(name: disk.name, size: size))
                for offset in changes[disk.name] ?? [] where offset < size {
                    let bytes = try await pool.run {
                        try SparseFile.read(file.raw, at: offset, count: Int(BlockDigest.size))
                    }
                    try await sink(.data(offset: offset, bytes))
                }
            }
        }
        return ByteCount(changes.values.reduce(0) { $0 + Int64($1.count) } * BlockDigest.size)
    }

    /// The offsets of the blocks that differ, by file.
    private func changes(in disks: [Disk], _ header: CopyHeader, on node: NodeID) async throws -> [String: [Int64]]? {
        guard let base = header.base else { return nil }
        let ours = Table()
        let theirs = Table()
        let asked = CopyHeader(machine: header.machine, id: base, base: nil, imageDigest: header.imageDigest)
        async let hashed: Void = hash(disks, into: ours)
        do { try await peers.digests(of: asked, on: node, to: theirs.add) } catch let error as CoveyError
            where [.notFound, .conflict, .unsupported, .denied].contains(error.code)
        { return nil }
        try await hashed
        return disks.reduce(into: [:]) { changes, disk in
            let new = ours.digests.withLock { $0[disk.name] ?? [:] }
            let old = theirs.digests.withLock { $0[disk.name] ?? [:] }
            changes[disk.name] = Set(new.keys).union(old.keys).filter { new[$0] != old[$0] }.sorted()
        }
    }

    private func hash(_ disks: [Disk], into table: Table) async throws {
        for disk in disks { try await BlockDigest.hash(disk.path, as: disk.name, on: pool, to: table.add) }
    }
}

extension BlockDigest {
    /// Hashes a file, however its holes lie. The last block is filled up with zeros.
    static func hash(_ path: String, as name: String, on pool: BlockingPool, to sink: DigestSink) async throws {
        var pending: [(offset: Int64, bytes: [UInt8])] = []
        func flush(keepingLast: Bool) async throws {
            let complete = Array(pending.dropLast(keepingLast ? 1 : 0))
            pending.removeFirst(complete.count)
            let digests = try await pool.run { @Sendable () throws in
                complete.filter { !SparseFile.isZero($0.bytes) }.map {
                    BlockDigest(file: name, offset: $0.offset, value: Array(SHA256.hash(data: $0.bytes)))
                }
            }
            try await sink(digests)
        }
        try await SparseFile.read(path, on: pool) { offset, bytes in
            try Task.checkCancellation()
            var done = 0
            while done < bytes.count {
                let position = offset + Int64(done)
                let start = position - position % size
                if pending.last?.offset != start { pending.append((start, [UInt8](repeating: 0, count: Int(size)))) }
                let inside = Int(position - start)
                let count = min(Int(size) - inside, bytes.count - done)
                pending[pending.count - 1].bytes.replaceSubrange(
                    inside..<inside + count, with: bytes[done..<done + count])
                done += count
            }
            // An empty piece shows the other node that this one is alive.
            if pending.count > 32 || bytes.isEmpty { try await flush(keepingLast: true) }
        }
        try await flush(keepingLast: false)
    }
}
