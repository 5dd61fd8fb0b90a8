internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// Copies a running guest's disks to raw files, by backup jobs that start in one transaction.
///
/// A job would allocate a raw target's zeros. So each target is a qcow2 image whose external data file is the copy: data
/// goes there at its own offset, and zeros are only noted in the image, which is discarded.
/// Source: QEMU, docs/interop/qcow2.txt ("External data file").
extension QEMUMachine {
    /// Two for each disk, between those of hot-plugged disks and of replication.
    private static let copySets: Range<Int64> = 1500..<2000
    private static let unsynced = JSONValue.object(["no-flush": .bool(true)])

    private var copies: BlockJobs { BlockJobs(client: client, prefix: "copy") }

    package func copy(
        _ disks: [(serial: String, path: String)], progress: @escaping @Sendable (Int64, Int64) -> Void
    ) async throws {
        try await abortCopy()
        try await limits.moveToDevices()
        try await UndoList.undoingOnFailure { undo in
            undo.add { try await self.abortCopy() }
            var actions: [JSONValue] = []
            for (index, disk) in try await client.disks(disks.map(\.serial)).enumerated() {
                try await addCopyTarget(disks[index].path, size: disk.size, index)
                actions.append(copies.backup(of: disk, index))
            }
            try await client.execute("transaction", .object(["actions": .array(actions)]), within: .seconds(60))
            try await copies.wait(for: "concluded", report: progress)
        }
        try await abortCopy()
    }

    package func abortCopy() async throws {
        try await copies.remove()
        try await client.removeDescriptorSets(in: Self.copySets)
    }

    private func addCopyTarget(_ path: String, size: Int64, _ index: Int) async throws {
        let files = try await pool.run {
            let image = Qcow2Capture(path: "\(path).qcow2", size: size)
            let tables = try image.create(hasDataFile: true)
            try removeFile(image.path)
            let data = try openFile(path, [.readWrite, .create, .exclusive])
            try check("ftruncate", path) { ftruncate(data.raw, off_t(size)) }
            return [tables, SharedDescriptor(data)]
        }
        var nodes: [JSONValue] = []
        for (offset, file) in files.enumerated() {
            let set = Self.copySets.lowerBound + Int64(2 * index + offset)
            try await client.execute("add-fd", .object(["fdset-id": .integer(set)]), passing: file)
            nodes.append(.fields(["driver": "file", "filename": "/dev/fdset/\(set)", "cache": Self.unsynced]))
        }
        try await client.execute(
            "blockdev-add",
            .fields([
                "driver": "qcow2", "node-name": copies.target(index), "file": nodes[0], "data-file": nodes[1],
                "detect-zeroes": "on", "cache": Self.unsynced,
            ]))
    }
}
