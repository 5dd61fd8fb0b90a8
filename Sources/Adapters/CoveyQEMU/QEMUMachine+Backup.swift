internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

/// Backup jobs with dirty bitmaps, started in one transaction. Source: QEMU, docs/interop/bitmaps.rst.
extension QEMUMachine: BackupVMM {
    /// Names the bitmaps, and begins the names of the jobs and their target nodes.
    private static let backup = "replica"
    /// Descriptor sets from here on are the targets'.
    private static let firstBackupSet: Int64 = 2000

    private var backups: BlockJobs { BlockJobs(client: client, prefix: Self.backup) }

    package func capture(_ serials: [String], in directory: String, isIncremental: Bool) async throws
        -> [any DiskCapture]
    {
        try await abortCapture()
        try await limits.moveToDevices()
        do {
            var (actions, captures): ([JSONValue], [Qcow2Capture]) = ([], [])
            for (index, disk) in try await client.disks(serials).enumerated() {
                let capture = Qcow2Capture(path: "\(directory)/\(index).qcow2", size: disk.size)
                let file = try await pool.run { try capture.create() }
                try await backups.addCapture(file, index, inSet: Self.firstBackupSet + Int64(index))
                captures.append(capture)
                actions += self.actions(from: disk, index, isIncremental)
            }
            try await client.execute("transaction", .object(["actions": .array(actions)]), within: .seconds(60))
            try await backups.wait(for: "concluded")
            try await backups.flushCaptures(Array(captures.indices))
            try await abortCapture()
            return captures
        } catch {
            // In a task of its own, since the caller's may have been cancelled.
            _ = await Task { try await self.abortCapture() }.result
            throw error
        }
    }

    package func abortCapture() async throws {
        try await backups.remove()
        try await client.removeDescriptorSets(in: Self.firstBackupSet...)
    }

    private func actions(from disk: GuestDisk, _ index: Int, _ isIncremental: Bool) -> [JSONValue] {
        let copy = backups.backup(of: disk, index, isIncremental ? .changes(bitmap: Self.backup) : .all)
        let reset = JSONValue.object([
            "type": .string("block-dirty-bitmap-\(disk.bitmaps.contains(Self.backup) ? "clear" : "add")"),
            "data": .object(["node": .string(disk.node), "name": .string(Self.backup)]),
        ])
        return isIncremental ? [copy] : [reset, copy]
    }
}
