internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// What is opened for a QEMU, which could open nothing of it by itself.
struct LaunchFiles: Sendable {
    /// The descriptors with the numbers that QEMU knows them by.
    private(set) var descriptors: [PassedDescriptor] = []
    /// The saved state, sent over QMP once the version is known; nil if the guest boots.
    private(set) var state: SharedDescriptor?

    /// Opens and makes all files and sockets of a plan. Blocks; what was made is registered for undoing first.
    /// Errors: ``ErrorCode/notFound`` and ``ErrorCode/corrupt`` for kernel, initramfs and disks,
    /// ``ErrorCode/exhausted`` for memory, what `openTap` throws, ``ErrorCode/conflict`` where the run's files exist.
    init(
        _ plan: LaunchPlan, _ numbers: DescriptorNumbers, undo: UndoList,
        openTap: (String) throws -> FileDescriptor
    ) throws {
        let kernel = try VMMFiles.readable(plan.kernel, "kernel", by: plan.user)
        try Self.checkKernel(kernel.raw, plan.kernel)
        pass(kernel, numbers.kernel)
        pass(try VMMFiles.readable(plan.initramfs, "initramfs", by: plan.user), numbers.initramfs)
        for (disk, number) in zip(plan.disks, numbers.disks) {
            if let backing = disk.backing, let below = number.backing {
                pass(try VMMFiles.open(backing, "disk", .readOnly), below)
            }
            for (layer, below) in zip(disk.between, number.between) {
                pass(try VMMFiles.open(layer, "disk", .readOnly), below)
            }
            let file = try VMMFiles.open(disk.path, "disk", disk.readOnly ? .readOnly : .readWrite)
            try Self.checkFormat(file.raw, disk)
            pass(file, number.file)
            if let barrier = number.barrier { pass(try WriteBarrier.makeFile(over: disk.path), barrier) }
        }
        for (interface, queues) in zip(plan.interfaces, numbers.interfaces) {
            if plan.isMultiQueue {
                let opened = try Tap.open(queues: queues.count, of: interface)
                descriptors += zip(opened, queues).map { PassedDescriptor($0, as: $1) }
            } else if interface != .unplugged {
                pass(try openTap(interface.tap), queues[0])
            }
        }
        for number in numbers.vhosts.joined() { pass(try openFile(DescriptorNumbers.vhostNet, .readWrite), number) }
        for (share, number) in zip(plan.shares, numbers.shares) {
            do throws(SystemError) {
                pass(try connectUnix(share.socket), number)
            } catch {
                throw error.coveyError.with(context: "shared directory \(share.folder.hostPath) has no virtiofsd")
            }
        }
        if let path = plan.state?.path {
            state = SharedDescriptor(try VMMFiles.open(path, "saved memory of the VM", .readOnly))
        }
        if let memory = plan.state?.memory {
            descriptors.append(PassedDescriptor(memory, as: numbers.memory))
        } else {
            pass(try Self.makeMemory(plan), numbers.memory)
        }
        pass(try VMMFiles.listen(plan.controlSocket, undo), numbers.control)
        pass(try VMMFiles.listen(plan.guestSocket, undo), numbers.guest)
        if let number = numbers.sharing {
            pass(try VMMFiles.listen(LaunchPlan.sharingSocket(in: plan.runFolder), undo), number)
        }
        undo.add { try removeFile(plan.errorLog) }
        try check("mkfifo", plan.consoleInput) { mkfifo(plan.consoleInput, 0o600) }
        undo.add { try removeFile(plan.consoleInput) }
        pass(try openFile(plan.consoleInput, [.readOnly, .nonBlocking, .noFollow]), numbers.consoleInput)
        pass(try openFile(plan.consoleInput, [.writeOnly, .nonBlocking, .noFollow]), numbers.consoleKeeper)
    }

    private mutating func pass(_ descriptor: consuming FileDescriptor, _ number: Int32) {
        descriptors.append(PassedDescriptor(SharedDescriptor(descriptor), as: number))
    }

    private static func checkKernel(_ descriptor: Int32, _ path: String) throws {
        let size = try FileFacts(descriptor: descriptor).size
        let head = try readSome(descriptor, limit: KernelCheck.headBytes) ?? []
        guard let problem = KernelCheck.problem(head, size: size) else { return }
        throw CoveyError(.corrupt, "the kernel \(path) cannot be booted: \(problem)", remedy: "import the kernel again")
    }

    private static func checkFormat(_ descriptor: Int32, _ disk: DiskPlan) throws {
        guard disk.format == .qcow2 else { return }
        var head: [UInt8] = [0, 0, 0, 0]
        try check("pread", disk.path) { pread(descriptor, &head, 4, 0) }
        guard head == [0x51, 0x46, 0x49, 0xFB] else {
            throw CoveyError(
                .corrupt, "the disk \(disk.path) is damaged: it is not a qcow2 file",
                remedy: "delete the VM and create it again")
        }
    }

    /// Anonymous memory: it is gone with the last process that has it, and can be sealed when it becomes a template.
    private static func makeMemory(_ plan: LaunchPlan) throws -> FileDescriptor {
        try MemoryLeft.check(for: plan.awaitsMigration ? plan.memory : plan.ownMemory)
        let name = "covey-\(plan.machine)"
        let file = FileDescriptor(
            owning: try check("memfd_create", name) { covey_guest_memory(name, plan.paddedMemory) })
        // QEMU opens it once more, as its own user.
        try check("fchown", name) { fchown(file.raw, plan.user, plan.user) }
        try check("fchmod", name) { fchmod(file.raw, 0o600) }
        return file
    }
}
