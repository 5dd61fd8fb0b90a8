internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

extension SimulatedVMM: BackupVMM {
    private struct Capture: DiskCapture {
        let size: Int64
        let disk: SimulatedDisk
        let isIncremental: Bool

        func read(on pool: BlockingPool, into sink: (Int64, Int64, [UInt8]?) async throws -> Void) async throws {
            if isIncremental { return try await sink(0, Int64(disk.first.count), disk.first) }
            try await disk.read(on: pool) { try await sink($0, Int64($1.count), $1) }
        }
    }

    package func capture(_ serials: [String], in directory: String, isIncremental: Bool) throws -> [any DiskCapture] {
        try host.check("capture")
        guard let process = host.processes[handle.processName], process.exit == nil else {
            throw CoveyError(.notFound, "process \(handle.processName) is gone")
        }
        return try serials.map { serial in
            guard let plan = process.disks.first(where: { $0.serial == serial }) else {
                throw CoveyError(.notFound, "the VMM has no disk \(serial)")
            }
            // A root disk that was empty at the launch has grown with its first sector.
            let disk = try SimulatedDisk(plan)
            let size = max(try process.size(of: plan), Int64(disk.first.count))
            return Capture(size: size, disk: disk, isIncremental: isIncremental)
        }
    }

    package func abortCapture() {}

    package func copy(
        _ disks: [DiskCopy], pause: CopyPause?, progress: @escaping @Sendable (Int64, Int64) -> Void
    ) async throws {
        let resumes = pause != nil && host.processes[handle.processName]?.cpusRun == true
        let captures = try await UndoList.undoingOnFailure { undo in
            if resumes {
                undo.add { try await self.resume() }
                stopCPUs()
            }
            try await pause?.whileStopped()
            let captures = try capture(disks.map(\.serial), in: "", isIncremental: false)
            if resumes { try await resume() }
            return captures
        }
        await pause?.ended()
        for (disk, capture) in zip(disks, captures) {
            let file = SharedDescriptor(try openFile(disk.path, [.writeOnly, .create, .exclusive]))
            try check("ftruncate", disk.path) { ftruncate(file.raw, off_t(capture.size)) }
            try await capture.read(on: BlockingPool()) { offset, _, bytes in
                if let bytes { try SparseFile.write(bytes, to: file.raw, at: offset) }
            }
        }
    }

    package func abortCopy() {}
}

extension SimulatedHost.Process {
    /// The size at which the VMM has a disk: it does not notice that a file grows.
    func size(of disk: DiskPlan) throws -> Int64 {
        let grown = plan.disks.firstIndex { $0.serial == disk.serial }.flatMap { sizes[$0] }
        return try grown?.bytes ?? openedSizes[disk.serial] ?? SimulatedDisk.size(of: disk.path)
    }
}
