internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// The files that one save of a Firecracker writes. All calls block.
///
/// Firecracker writes the pages that have changed into a copy of the memory that it began with. The copy comes first,
/// because the holes of a bare diff would not reliably tell an unchanged page from one of zeros.
struct SaveFiles: Sendable {
    static let subject = "the VM's memory"

    /// Whether Firecracker writes only the changes.
    let isDiff: Bool
    private let handle: MachineHandle
    private let note: RunNote?

    private var state: String { "\(parentFolder(handle.controlSocket))/\(FirecrackerPlaces.stateFile)" }

    /// Begins a save.
    init(_ handle: MachineHandle) throws {
        self.handle = handle
        note = try RunNote(of: handle)
        isDiff = try note?.takeDirtyLog() == true && FirecrackerVersion(handle.vmmVersion)?.writesDiffs == true
        try clear()
    }

    /// The VMM's path of the file that ``offer(_:_:)`` returns.
    var diskPath: String {
        let directory = note == nil ? FirecrackerPlaces.unjailedMemory : "/\(FirecrackerPlaces.memoryDirectory)"
        return "\(directory)/\(FirecrackerPlaces.memoryFile)"
    }

    /// Lets the VMM write to a file. Returns a new one instead, for nil or one on another file system.
    func offer(_ file: SharedDescriptor?, _ cancellation: Cancellation) throws -> SharedDescriptor {
        let path = handle.memoryFile
        let offered: SharedDescriptor
        if let file, linkat(AT_FDCWD, "/proc/self/fd/\(file.raw)", AT_FDCWD, path, AT_SYMLINK_FOLLOW) == 0 {
            offered = file
        } else {
            offered = SharedDescriptor(try openFile(path, [.readWrite, .create, .exclusive]))
        }
        try copyBase(to: offered, cancellation)
        let user = try handle.user()
        try check("fchown", path) { fchown(offered.raw, user, user) }
        return offered
    }

    /// The memory file that the VMM has had since its launch, ready for a diff.
    func offerSpare(_ cancellation: Cancellation) throws -> SharedDescriptor {
        let spare = try handle.openOwnFile(FirecrackerPlaces().spare)
        try copyBase(to: spare, cancellation)
        return spare
    }

    /// The devices that Firecracker has written.
    func devices(savedSince start: Timestamp) throws -> DeviceState {
        var devices = try DeviceState(file: state)
        devices.stopClock(savedBetween: start, and: wallClockTime())
        return devices
    }

    /// Takes the written memory back from the VMM, and puts it into `file` without its zeros.
    func collect(_ written: SharedDescriptor, into file: SharedDescriptor, _ cancellation: Cancellation) throws {
        let size = try size(of: written)
        if written == file {
            try check("fchown", Self.subject) { fchown(file.raw, geteuid(), getegid()) }
            return try SparseFile.punchZeros(in: file.raw, cancellation)
        }
        try check("ftruncate", Self.subject) { ftruncate(file.raw, size) }
        var copier = RangeCopier(to: file.raw, Self.subject, cancellation)
        try copier.copyData(of: written.raw, upTo: size, zeros: .skipped(block: SparseFile.page))
    }

    /// Errors: ``ErrorCode/failure`` for another size than the guest's. Firecracker has then discarded the base.
    func size(of written: SharedDescriptor) throws -> Int {
        let size = Int(try FileFacts(descriptor: written.raw).size)
        guard size > 0, size == note?.memory ?? size else {
            throw CoveyError(.failure, "Firecracker saved \(size) bytes of memory, which is not the VM's size")
        }
        return size
    }

    /// Removes the VMM's names of the files.
    func clear() throws {
        try removeFile(handle.memoryFile)
        try removeFile(state)
    }

    func isDiskFull() throws -> Bool { try freeSpace(in: parentFolder(handle.memoryFile)) < .mebibytes(1) }

    private func copyBase(to file: SharedDescriptor, _ cancellation: Cancellation) throws {
        guard isDiff, let note else { return }
        if let number = note.base {
            let base = try openFile(handle.descriptorPath(number), [.readOnly, .nonBlocking])
            if covey_clone_file(file.raw, base.raw) != 0 {
                // First, or XFS would allocate the holes while the file grows.
                try check("ftruncate", Self.subject) { ftruncate(file.raw, note.memory) }
                var copier = RangeCopier(to: file.raw, Self.subject, cancellation)
                try copier.copyData(of: base.raw, upTo: note.memory, zeros: .skipped(block: SparseFile.page))
            }
        }
        try check("ftruncate", Self.subject) { ftruncate(file.raw, note.memory) }
    }
}
