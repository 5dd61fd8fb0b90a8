internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// One member's part of a shared kernel, which its worker treats as a VMM. It can be paused and its disks can be copied,
/// but it has no memory of its own to save or move.
final class MemberVMM: PausableVMM, BackupVMM, MeasuredVMM {
    let handle: MachineHandle
    let member: KernelRecord.Member
    let kernel: SharedKernel
    let events: AsyncStream<VMMEvent>
    private let watch: Task<Void, Never>

    init(_ member: KernelRecord.Member, handle: MachineHandle, in kernel: SharedKernel) {
        self.handle = handle
        self.member = member
        self.kernel = kernel
        let (events, sink) = AsyncStream.makeStream(of: VMMEvent.self, bufferingPolicy: .bufferingNewest(64))
        self.events = events
        kernel.listen(as: member.name, sink)
        watch = Task {
            while !kernel.isGone, !kernel.hasExited {
                // The link fails while the VM is paused or ending, and no event says when it works again.
                if kernel.isOpen, (try? await kernel.keeper.waitForEnd(of: member.name)) != nil {
                    sink.yield(.exited(.exited(0)))
                    return
                }
                do { try await kernel.node.clock.sleep(.milliseconds(250)) } catch { return }
            }
        }
    }

    deinit { watch.cancel() }

    /// Returns when it has no process left. The caller has the deadline.
    func waitForExit() async throws {
        await withTaskCancellationHandler {
            await watch.value
        } onCancel: {
            watch.cancel()
        }
        try Task.checkCancellation()
    }

    func resume() async throws {
        try await kernel.vmm().resume()
        try await kernel.setFrozen(false, member)
    }

    func pause() async throws { try await kernel.setFrozen(true, member) }

    /// The VM's power button would stop all members.
    func powerDown() {}

    /// Those of the whole VM.
    func figures() async throws -> VMMFigures {
        guard let vmm = try await kernel.vmm() as? any MeasuredVMM else {
            throw CoveyError(.unsupported, "the VMM reports no usage")
        }
        return try await vmm.figures()
    }

    func detach() { watch.cancel() }

    func copy(_ disks: [DiskCopy], pause: CopyPause?, progress: @escaping @Sendable (Int64, Int64) -> Void) async throws
    {
        try await kernel.copy([(member, disks)], pause: pause, progress: progress)
    }

    func abortCopy() async throws { try await kernel.copies.run(0) { try await kernel.vmm().abortCopy() } }

    func capture(_ serials: [String], in directory: String, isIncremental: Bool) throws -> [any DiskCapture] {
        throw CoveyError(.unsupported, "a VM in a shared kernel cannot be replicated", remedy: "restart it")
    }

    func abortCapture() {}
}
