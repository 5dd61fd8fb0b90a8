internal import CoveyGuestProtocol
internal import CoveyModel
internal import Logging

// Files in a tmpfs volume or a joined /dev/shm outlive the member that wrote them, and stay charged to its cgroup.
// So they grow only when a member leaves, and shrink at any time.
extension SharedKernel {
    /// Less than this fits into a member's share of the guest's kernel.
    private static let negligible = ByteCount.mebibytes(16)

    /// Gives back the room of files that have been deleted.
    func refreshLeftover() async throws {
        guard record.leftover != nil else { return }
        try await changes.run(0) {
            let leftover = await measureLeftover(assumingAdded: nil)
            guard !isGone, leftover != record.leftover else { return }
            await forget { $0.leftover = leftover }
        }
        await tidy()
    }

    /// The new value of ``KernelRecord/leftover``. The caller has the turn.
    ///
    /// - Parameter added: What it is taken to have grown by if the keeper does not answer.
    func measureLeftover(assumingAdded added: ByteCount?) async -> ByteCount? {
        let record = record
        guard isOpen, record.size != nil else { return record.leftover }
        var bytes = (record.leftover?.bytes ?? 0) + (added?.bytes ?? 0)
        do {
            bytes = Int64(try await keeper.run(.measureLeftover, within: .seconds(20))) ?? bytes
        } catch let error as CoveyError where error.code == .failure {
            // An older keeper lacks the command.
            return nil
        } catch {
            warn("cannot measure the shared memory that containers have left", error)
        }
        // In whole MiB, so that the record changes seldom.
        return bytes < Self.negligible.bytes ? nil : ByteCount((min(bytes, record.memory.bytes) >> 20) << 20)
    }
}
