internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// Sends only the blocks in which idle or captured disks differ from a copy on another node. Both nodes read all data.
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

    /// The same for the whole disks of a running VM. An empty piece stands for a block that the node has already.
    ///
    /// - Parameter more: Sends further files.
    func send(
        _ captures: [(name: String, capture: any DiskCapture)], _ header: CopyHeader, to node: NodeID,
        more: @escaping @Sendable (CopySink) async throws -> Void
    ) async throws -> ByteCount? {
        guard let theirs = try await digests(ofBaseOf: header, on: node) else { return nil }
        // Only a whole copy gets rid of a volume that the VM has given up.
        guard theirs.digests.withLock({ Set($0.keys) }).isSubset(of: captures.map(\.name)) else { return nil }
        let total = ByteCounter()
        try await peers.send(header, to: node) { sink in
            for (name, capture) in captures {
                try await sink(.file(name: name, size: capture.size))
                let old = theirs.digests.withLock { $0[name] ?? [:] }
                total.bytes.add(try await send(capture, differingFrom: old, to: sink), ordering: .relaxed)
            }
            try await more(sink)
        }
        return ByteCount(total.bytes.load(ordering: .relaxed))
    }

    private func send(_ capture: any DiskCapture, differingFrom old: [Int64: [UInt8]], to sink: CopySink) async throws
        -> Int64
    {
        var unseen = old
        var sent: Int64 = 0
        func forward(_ blocks: [BlockScanner.Block]) async throws {
            // This shows the node that the sender is alive.
            if blocks.isEmpty { try await sink(.zeros(offset: 0, count: 0)) }
            for block in blocks {
                let isSame = unseen.removeValue(forKey: block.offset) == block.digest
                let bytes = isSame ? [] : Array(block.bytes.prefix(Int(capture.size - block.offset)))
                try await sink(.data(offset: block.offset, bytes))
                sent += Int64(bytes.count)
            }
        }
        var scanner = BlockScanner(on: pool)
        try await capture.read(on: pool) { offset, _, bytes in
            if let blocks = try await scanner.add(bytes ?? [], at: offset) { try await forward(blocks) }
        }
        try await forward(try await scanner.finish())
        for offset in unseen.keys.sorted() where offset < capture.size {
            try await sink(.zeros(offset: offset, count: min(BlockDigest.size, capture.size - offset)))
        }
        return sent
    }

    /// Nil if the node lacks that copy, or is of an older version.
    private func digests(ofBaseOf header: CopyHeader, on node: NodeID) async throws -> Table? {
        guard let base = header.base else { return nil }
        let table = Table()
        let asked = CopyHeader(machine: header.machine, id: base, base: nil, imageDigest: header.imageDigest)
        do { try await peers.digests(of: asked, on: node, to: table.add) } catch let error as CoveyError
            where [.notFound, .conflict, .unsupported, .denied].contains(error.code)
        { return nil }
        return table
    }

    /// The offsets of the blocks that differ, by file.
    private func changes(in disks: [Disk], _ header: CopyHeader, on node: NodeID) async throws -> [String: [Int64]]? {
        let ours = Table()
        async let hashed: Void = hash(disks, into: ours)
        guard let theirs = try await digests(ofBaseOf: header, on: node) else { return nil }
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

final class ByteCounter: Sendable { let bytes = Atomic<Int64>(0) }
