internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

/// Copies a running guest's disks to raw files, by backup jobs that start in one transaction.
///
/// A job visits every mebibyte of a disk, also of its holes. So a raw disk is read here, while its job saves only what the
/// guest overwrites. Writing that over the copy gives the content at the time of the transaction.
extension QEMUMachine {
    /// Two for each disk, between those of hot-plugged disks and of replication.
    private static let copySets: Range<Int64> = 1500..<2000
    private static let copyPrefix = "copy"

    private var wholeCopies: BlockJobs { BlockJobs(client: client, prefix: "\(Self.copyPrefix)all") }
    private var overwritten: BlockJobs { BlockJobs(client: client, prefix: "\(Self.copyPrefix)old") }

    /// A copy whose instant is fixed.
    struct StartedCopy: Sendable {
        fileprivate var raw: [RawCopy] = []
        /// The size of all its disks.
        fileprivate var total: Int64 = 0
    }

    fileprivate struct RawCopy: Sendable {
        let index: Int
        let source: String
        let target: String
        let overwritten: Qcow2Capture
    }

    package func copy(_ copies: [DiskCopy], pause: CopyPause?, progress: @escaping @Sendable (Int64, Int64) -> Void)
        async throws
    {
        try await abortCopy()
        try await limits.moveToDevices()
        try await UndoList.undoingOnFailure { undo in
            undo.add { try await self.abortCopy() }
            try await finishCopy(startCopy(copies, pause: pause), progress: progress)
        }
    }

    package func abortCopy() async throws {
        try await BlockJobs(client: client, prefix: Self.copyPrefix).remove()
        try await client.removeDescriptorSets(in: Self.copySets)
    }

    func startCopy(_ copies: [DiskCopy], pause: CopyPause? = nil) async throws -> StartedCopy {
        let disks = try await client.disks(copies.map(\.serial))
        var actions: [JSONValue] = []
        var started = StartedCopy()
        for (index, (copy, disk)) in zip(copies, disks).enumerated() {
            let image = Qcow2Capture(path: "\(copy.path).qcow2", size: disk.size)
            let set = Self.copySets.lowerBound + Int64(2 * index)
            started.total &+= disk.size
            if let source = copy.rawFile {
                try await overwritten.addCapture(pool.run { try image.create() }, index, inSet: set)
                actions.append(overwritten.backup(of: disk, index, .overwritten))
                started.raw.append(RawCopy(index: index, source: source, target: copy.path, overwritten: image))
            } else {
                try await addSparseTarget(copy.path, behind: image, index, firstSet: set)
                actions.append(wholeCopies.backup(of: disk, index, .all))
            }
        }
        try await during(pause) {
            try await client.execute("transaction", .object(["actions": .array(actions)]), within: .seconds(60))
        }
        return started
    }

    private func during(_ pause: CopyPause?, _ fixInstant: () async throws -> Void) async throws {
        guard let pause else { return try await fixInstant() }
        let wasRunning = try await status() == "running"
        try await UndoList.undoingOnFailure { undo in
            if wasRunning { undo.add { try await self.resume() } }
            try await self.pause()
            try await pause.whileStopped()
            guard try await status() != "running" else { throw CoveyError(.conflict, "the VM was resumed meanwhile") }
            try await fixInstant()
            if wasRunning { try await resume() }
        }
        await pause.ended()
    }

    func finishCopy(_ started: StartedCopy, progress: @escaping @Sendable (Int64, Int64) -> Void) async throws {
        var done: Int64 = 0
        for copy in started.raw {
            try await SparseFile.copy(copy.source, to: copy.target, size: copy.overwritten.size, on: pool) { [done] in
                progress(done &+ $0, started.total)
            }
            done &+= copy.overwritten.size
        }
        // A job that has failed has missed writes.
        try await overwritten.wait(for: "running")
        try await overwritten.cancel()
        try await overwritten.flushCaptures(started.raw.map(\.index))
        try await wholeCopies.wait(for: "concluded") { [done] position, _ in progress(done &+ position, started.total) }
        try await abortCopy()
        for copy in started.raw {
            try await copy.overwritten.write(over: copy.target, on: pool)
            try await pool.run { try removeFile(copy.overwritten.path) }
        }
    }

    /// A job would allocate a raw target's zeros. So the target is a qcow2 image whose external data file is the copy: data
    /// goes there at its own offset, and zeros are only noted in the image, which is discarded.
    /// Source: QEMU, docs/interop/qcow2.txt ("External data file").
    private func addSparseTarget(_ path: String, behind image: Qcow2Capture, _ index: Int, firstSet: Int64) async throws
    {
        let files = try await pool.run {
            let tables = try image.create(hasDataFile: true)
            try removeFile(image.path)
            let data = try openFile(path, [.readWrite, .create, .exclusive])
            try check("ftruncate", path) { ftruncate(data.raw, off_t(image.size)) }
            return (tables: tables, data: SharedDescriptor(data))
        }
        let node = wholeCopies.fileNode(index)
        let tables = try await wholeCopies.pass(files.tables, inSet: firstSet, as: node)
        let data = try await wholeCopies.pass(files.data, inSet: firstSet + 1, as: "\(node)-data")
        try await client.execute(
            "blockdev-add",
            .fields([
                "driver": "qcow2", "node-name": wholeCopies.target(index), "file": tables, "data-file": data,
                "detect-zeroes": "on", "cache": BlockJobs.targetCache,
            ]))
    }
}
