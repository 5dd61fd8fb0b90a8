internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// What is opened for a VMM. It opens most of it once more as its own user, through the descriptors: so it needs a right
/// on each file, and none on any folder.
struct LaunchFiles: Sendable {
    /// The descriptors with the numbers that the VMM knows them by.
    private(set) var descriptors: [PassedDescriptor] = []
    /// The taps, in the plan's order; they are sent with requests.
    private(set) var taps: [SharedDescriptor] = []

    /// Opens and makes all files and sockets of a plan. Blocks; what is made is registered for undoing first.
    /// Errors: ``ErrorCode/notFound`` and ``ErrorCode/denied`` for kernel, initramfs and disks, ``ErrorCode/unsupported``
    /// for disks that this VMM cannot open, what `openTap` throws, ``ErrorCode/conflict`` where the run's files exist.
    init(_ plan: LaunchPlan, undo: UndoList, openTap: (String) throws -> FileDescriptor) throws {
        pass(try VMMFiles.readable(plan.kernel, "kernel", by: plan.user), DescriptorNumbers.kernel)
        pass(try VMMFiles.readable(plan.initramfs, "initramfs", by: plan.user), DescriptorNumbers.initramfs)
        for (disk, number) in zip(plan.disks, DescriptorNumbers(plan).disks) {
            pass(try Self.openDisk(disk, by: plan.user), number)
        }
        taps = try plan.interfaces.map { SharedDescriptor(try openTap($0.tap)) }
        // The first thing that a run makes: one that was started before keeps the rest.
        pass(try VMMFiles.listen(plan.controlSocket, undo), DescriptorNumbers.control)
        undo.add { try removeTree(plan.ownFolder) }
        pass(try Self.makeFolder(plan), DescriptorNumbers.folder)
        for (index, share) in plan.shares.enumerated() {
            try Self.lend(share, as: "\(plan.ownFolder)/share\(index)", to: plan.user)
        }
        undo.add { try removeFile(plan.errorLog) }
    }

    private mutating func pass(_ descriptor: consuming FileDescriptor, _ number: Int32) {
        descriptors.append(PassedDescriptor(SharedDescriptor(descriptor), as: number))
    }

    /// A disk that is written to becomes the user's own, and one that is only read becomes readable: a VMM of this kind
    /// takes no open file. Who reaches it is still decided by the folder that it lies in.
    private static func openDisk(_ disk: DiskPlan, by user: UInt32) throws -> FileDescriptor {
        try Reach.checkBelow(disk, by: user)
        let file = try VMMFiles.open(disk.path, "disk", disk.readOnly ? .readOnly : .readWrite)
        let facts = try FileFacts(descriptor: file.raw)
        guard !Reach.mayOpen(facts, user, writing: !disk.readOnly) else { return file }
        guard !disk.isDevice else {
            throw CoveyError(
                .unsupported, "the block device \(disk.path) cannot be opened by the VM's user \(user)",
                remedy: "use --driver qemu")
        }
        if disk.readOnly {
            try check("fchmod", disk.path) { fchmod(file.raw, facts.mode | 0o444) }
        } else {
            try check("fchown", disk.path) { fchown(file.raw, user, user) }
        }
        return file
    }

    private static func makeFolder(_ plan: LaunchPlan) throws -> FileDescriptor {
        try CoveySystem.makeFolder(plan.ownFolder)
        let folder = try openFile(plan.ownFolder, [.readOnly, .directory, .noFollow])
        try check("fchown", plan.ownFolder) { fchown(folder.raw, plan.user, plan.user) }
        return folder
    }

    /// The socket by a second name, in the VMM's folder, and connectable for its user.
    private static func lend(_ share: SharePlan, as path: String, to user: UInt32) throws {
        do throws(SystemError) {
            try check("link", share.socket) { link(share.socket, path) }
            try check("lchown", path) { lchown(path, user, user) }
        } catch {
            throw error.coveyError.with(context: "shared directory \(share.folder.hostPath) has no virtiofsd")
        }
    }
}
