internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

extension SharedKernel {
    /// Copies disks of its members as they are at one instant. A pause stops all members.
    func copy(
        _ wanted: [(member: KernelRecord.Member, disks: [DiskCopy])], pause: CopyPause?,
        progress: @escaping @Sendable (Int64, Int64) -> Void
    ) async throws {
        let stopped = CoveyError(.unavailable, "the VM stopped, or left its shared kernel")
        guard reserve() else { throw stopped }
        let disks = wanted.flatMap { member, disks in
            disks.map {
                DiskCopy(
                    serial: $0.serial == DiskPlan.rootSerial ? member.rootSerial : $0.serial, rawFile: $0.rawFile,
                    to: $0.path)
            }
        }
        try await UndoList.undoingOnFailure { undo in
            undo.add { await self.release() }
            try await copies.run(0) {
                copiers.withLock { $0 = Set(wanted.map(\.member.name)) }
                defer { copiers.withLock { $0 = [] } }
                try await vmm().copy(disks, pause: pause, progress: progress)
                guard !copiers.withLock({ $0.isEmpty }) else { throw stopped }
            }
        }
        await release()
    }
}
