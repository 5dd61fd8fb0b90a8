internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// Where a Firecracker writes what is saved of its machine: the memory into a file that it finds in a folder of root's,
/// the devices into the folder that it was started in. All of it blocks.
struct SaveFolder: Sendable {
    private let memory: String
    private let state: String

    /// That of a handle's Firecracker.
    init(_ handle: MachineHandle) {
        memory = handle.memoryFile
        state = "\(parentFolder(handle.controlSocket))/\(FirecrackerPlaces.stateFile)"
    }

    /// Gives a file a name by which Firecracker writes the memory to it. Returns the file that it writes to: a new one,
    /// where the other lies on another file system.
    func prepare(_ file: SharedDescriptor) throws -> SharedDescriptor {
        try clear()
        var written = file
        do throws(SystemError) {
            try check("linkat", memory) {
                linkat(AT_FDCWD, "/proc/self/fd/\(file.raw)", AT_FDCWD, memory, AT_SYMLINK_FOLLOW)
            }
        } catch {
            guard error.isErrno(EXDEV) else { throw error.coveyError }
            written = SharedDescriptor(try openFile(memory, [.readWrite, .create, .exclusive]))
        }
        let owner = try FileFacts(parentFolder(state))
        try check("fchown", memory) { fchown(written.raw, owner.user, owner.group) }
        return written
    }

    /// Makes one file of what Firecracker wrote, and removes its own.
    func finish(_ file: SharedDescriptor, _ written: SharedDescriptor) throws {
        if written == file {
            try check("fchown", memory) { fchown(file.raw, geteuid(), getegid()) }
        } else {
            let size = try FileFacts(descriptor: written.raw).size
            try check("ftruncate", memory) { ftruncate(file.raw, 0) }
            try SavedRun.copy(written.raw, from: 0, to: file.raw, at: 0, count: size, memory)
        }
        _ = try SavedRun.append(state: state, to: file)
        try clear()
    }

    /// Removes what a save left.
    func clear() throws {
        try removeFile(memory)
        try removeFile(state)
    }

    /// Whether the file system of the memory has no room.
    func isFull() throws -> Bool {
        let folder = parentFolder(memory)
        var facts = statvfs()
        try check("statvfs", folder) { statvfs(folder, &facts) }
        return facts.f_bavail * UInt(facts.f_frsize) < 1 << 20
    }
}
