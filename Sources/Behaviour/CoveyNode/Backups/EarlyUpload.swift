internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem

/// The upload of a VM's archive that opens its store and sends the kernel while the disks are still being copied.
struct EarlyUpload: Sendable {
    let kernel: KernelID
    private let handOver: AsyncStream<PipeTransfer>.Continuation
    private let task: Task<Void, any Error>

    /// - Parameter backup: As far as it is known. What its manifest is stored with counts.
    init(_ backup: Backup, head: BackupArchive, of kernel: KernelID, to access: BackupAccess, engine: any BackupEngine)
    {
        let (rest, handOver) = AsyncStream<PipeTransfer>.makeStream()
        self.kernel = kernel
        self.handOver = handOver
        task = Task {
            try await engine.write(backup, to: access) {
                try head.writeFiles(to: $0) { _ in }
            } rest: {
                for await transfer in rest { return transfer }
                throw CancellationError()
            }
        }
    }

    /// Returns when the archive is stored.
    func finish(with rest: @escaping PipeTransfer) async throws {
        handOver.yield(rest)
        try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }

    /// Leaves nothing of an unfinished one in the store.
    func end() async {
        task.cancel()
        _ = await task.result
    }
}
