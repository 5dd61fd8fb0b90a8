internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// What a Firecracker finds when it starts: descriptors of what it opens once more by their paths, as its own user, and a
/// folder of its own.
struct FirecrackerFiles: Sendable {
    /// The descriptors with the numbers that it knows them by.
    private(set) var descriptors: [PassedDescriptor] = []
    /// Our end of the pipe of its log.
    let log: SharedDescriptor

    /// Opens and makes what a plan needs. Blocks; what was made or changed is registered for undoing.
    /// Errors: ``ErrorCode/notFound`` and ``ErrorCode/denied`` for what cannot be opened, ``ErrorCode/corrupt`` for kernel
    /// and saved state, ``ErrorCode/conflict`` where the run's files exist.
    init(_ plan: LaunchPlan, _ places: FirecrackerPlaces, undo: UndoList) throws {
        let folder = plan.firecrackerFolder
        do throws(SystemError) {
            try check("mkdir", folder) { mkdir(folder, 0o700) }
        } catch {
            guard error.isErrno(EEXIST) else { throw error.coveyError }
            throw CoveyError(
                .conflict, "\(folder) exists: this run was already started", remedy: "destroy that run first")
        }
        undo.add { try removeTree(folder) }
        try check("chown", folder) { chown(folder, plan.user, plan.user) }
        let pipe = "\(folder)/\(FirecrackerPlaces.log)"
        try check("mkfifo", pipe) { mkfifo(pipe, 0o600) }
        try check("chown", pipe) { chown(pipe, plan.user, plan.user) }
        // Open for both, so that what is written stays until it is read. What does not fit is dropped.
        log = SharedDescriptor(try openFile(pipe, [.readWrite, .nonBlocking, .noFollow]))
        let memoryFolder = parentFolder(plan.firecrackerMemory)
        undo.add { try removeTree(memoryFolder) }
        // A run whose handle was lost has left it.
        try removeTree(memoryFolder)
        try makeFolder(memoryFolder)
        try check("chmod", memoryFolder) { chmod(memoryFolder, 0o711) }
        undo.add { try Self.remove(in: plan.runFolder) }
        try RunNote(plan).write()
        let metrics = "\(plan.runFolder)/\(FirecrackerPlaces.metricsPipe)"
        try check("mkfifo", metrics) { mkfifo(metrics, 0o600) }
        try check("chown", metrics) { chown(metrics, plan.user, plan.user) }
        pass(try openFile(metrics, [.readWrite, .nonBlocking, .noFollow]), places.metrics)
        let spare = try Self.makeMemory(Int(plan.memory.bytes))
        try check("fchown", SaveFiles.subject) { fchown(spare.raw, plan.user, plan.user) }
        descriptors.append(PassedDescriptor(spare, as: places.spare))
        try check("mkfifo", plan.consoleInput) { mkfifo(plan.consoleInput, 0o600) }
        undo.add { try removeFile(plan.consoleInput) }
        pass(try openFile(plan.consoleInput, [.readOnly, .nonBlocking, .noFollow]), 0)
        pass(try openFile(plan.consoleInput, [.writeOnly, .nonBlocking, .noFollow]), places.consoleKeeper)
        for (index, disk) in plan.disks.enumerated() {
            let file = SharedDescriptor(try Self.open(disk, of: plan))
            try Self.allow(plan.user, file, disk, undo)
            descriptors.append(PassedDescriptor(file, as: places.disk(index)))
        }
        if let state = plan.state {
            try passMemory(of: state, plan, as: places.base(of: state))
        } else {
            let kernel = try VMMFiles.readable(plan.kernel, "kernel", by: plan.user)
            let head = try readSome(kernel.raw, limit: 64) ?? []
            guard head.starts(with: [0x7F, 0x45, 0x4C, 0x46]) else {
                throw CoveyError(
                    .corrupt, "the kernel \(plan.kernel) cannot be booted: it is not an ELF file",
                    remedy: "import the kernel again")
            }
            pass(kernel, places.kernel)
            pass(try VMMFiles.readable(plan.initramfs, "initramfs", by: plan.user), places.initramfs)
        }
    }

    /// Removes what a launch has put into a run's directory, except for the console's pipe. Blocks.
    static func remove(in run: String) throws {
        let own = [FirecrackerPlaces.note, FirecrackerPlaces.dirtyLog, FirecrackerPlaces.metricsPipe]
        for name in own + [FirecrackerPlaces.folder, "errors"] { try removeTree("\(run)/\(name)") }
    }

    /// Memory of a fixed size that can be sealed. Blocks.
    static func makeMemory(_ size: Int) throws -> SharedDescriptor {
        let name = "covey-template"
        let raw = try check("memfd_create", name) { covey_guest_memory(name, Int64(size)) }
        return SharedDescriptor(FileDescriptor(owning: raw))
    }

    /// A device is opened through a node without a name, because udev takes the usual one back from the VM's user.
    private static func open(_ disk: DiskPlan, of plan: LaunchPlan) throws -> FileDescriptor {
        let flags: OpenFlags = disk.readOnly ? .readOnly : .readWrite
        let file = try VMMFiles.open(disk.path, "disk", flags)
        let facts = try status(file.raw, disk.path)
        guard facts.st_mode & S_IFMT == S_IFBLK else { return file }
        let node = "/dev/.covey-\(plan.instance)-\(plan.machine)"
        try removeFile(node)
        try check("mknod", node) { mknod(node, S_IFBLK | 0o600, facts.st_rdev) }
        defer { unlink(node) }
        return try VMMFiles.open(node, "disk", flags)
    }

    private mutating func passMemory(of state: SavedState, _ plan: LaunchPlan, as number: Int32) throws {
        let memory =
            try state.memory ?? SharedDescriptor(VMMFiles.open(state.path, "saved memory of the VM", .readOnly))
        let devices =
            try state.memory == nil
            ? SavedRun(reading: memory, state.path).devices(in: memory) : DeviceState(file: state.path)
        // This is never undone, since other VMs may be starting from the same file.
        try Self.allowReading(plan.user, memory, state.path, UndoList())
        // A template's descriptor may be open for writing.
        pass(try openFile("/proc/self/fd/\(memory.raw)", .readOnly), number)
        let path = "\(plan.firecrackerFolder)/\(FirecrackerPlaces.stateFile)"
        let file = try openFile(path, [.writeOnly, .create, .exclusive])
        try writeAll(file.raw, devices.bytes)
        try check("fchown", path) { fchown(file.raw, plan.user, plan.user) }
        withExtendedLifetime(memory) {}
    }

    private mutating func pass(_ descriptor: consuming FileDescriptor, _ number: Int32) {
        descriptors.append(PassedDescriptor(SharedDescriptor(descriptor), as: number))
    }

    private static func isReadable(_ information: stat, by user: UInt32) -> Bool {
        let may = information.st_uid == user ? S_IRUSR : information.st_gid == user ? S_IRGRP : S_IROTH
        return information.st_mode & may != 0
    }

    /// The user opens the disk once more: what is written to is given to it, and nobody else's user has the machine's
    /// disks; what is only read may be read by everyone who has it open, since no other user can enter its folder.
    private static func allow(
        _ user: UInt32, _ file: SharedDescriptor, _ disk: DiskPlan, _ undo: UndoList
    ) throws {
        guard !disk.readOnly else { return try allowReading(user, file, disk.path, undo) }
        let before = try status(file.raw, disk.path)
        guard before.st_uid != user || before.st_mode & 0o600 != 0o600 else { return }
        undo.add {
            try check("fchown", disk.path) { fchown(file.raw, before.st_uid, before.st_gid) }
            try check("fchmod", disk.path) { fchmod(file.raw, before.st_mode & 0o7777) }
        }
        try check("fchmod", disk.path) { fchmod(file.raw, before.st_mode & 0o7777 | 0o600) }
        try check("fchown", disk.path) { fchown(file.raw, user, user) }
    }

    private static func allowReading(
        _ user: UInt32, _ file: SharedDescriptor, _ path: String, _ undo: UndoList
    ) throws {
        let before = try status(file.raw, path)
        guard !isReadable(before, by: user) else { return }
        undo.add { try check("fchmod", path) { fchmod(file.raw, before.st_mode & 0o7777) } }
        try check("fchmod", path) { fchmod(file.raw, before.st_mode & 0o7777 | 0o444) }
    }

    private static func status(_ descriptor: Int32, _ path: String) throws(SystemError) -> stat {
        var information = stat()
        try check("fstat", path) { fstat(descriptor, &information) }
        return information
    }
}
