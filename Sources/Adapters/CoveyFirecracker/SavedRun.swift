internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// A saved machine as one file. Firecracker writes two, memory and devices; here the memory comes first, so that the file
/// itself can be mapped, then the devices, then 32 bytes that say where they are.
struct SavedRun: Hashable, Sendable {
    /// The memory, from the beginning, in bytes.
    var memory: Int64
    /// The devices behind it, in bytes.
    var state: Int64

    private static let mark = Array("covey-firecracker".utf8.prefix(16))
    private static let trailer = 32
    /// Firecracker's own takes some tens of KiB.
    private static let largestState: Int64 = 64 << 20

    /// Parts of these sizes.
    init(memory: Int64, state: Int64) {
        self.memory = memory
        self.state = state
    }

    /// The last bytes of the file.
    var trailer: [UInt8] { Self.mark + Self.bytes(memory) + Self.bytes(state) }

    /// What the last bytes of a file of a size say. Errors: ``ErrorCode/corrupt``.
    init(trailer: [UInt8], of size: Int64, _ path: String) throws(CoveyError) {
        let damaged = CoveyError(
            .corrupt, "\(path) is truncated or is not a saved Firecracker VM",
            remedy: "boot the VM from its disk with --cold")
        guard trailer.count == Self.trailer, Array(trailer.prefix(16)) == Self.mark else { throw damaged }
        memory = Self.number(trailer[16..<24])
        state = Self.number(trailer[24..<32])
        guard memory > 0, state > 0, state <= Self.largestState, memory <= size - Int64(Self.trailer),
            memory + state + Int64(Self.trailer) == size
        else { throw damaged }
    }

    /// Reads the last bytes of an open file. Blocks. Errors: ``ErrorCode/corrupt``.
    init(reading file: SharedDescriptor, _ path: String) throws {
        var information = stat()
        try check("fstat", path) { fstat(file.raw, &information) }
        let size = Int64(information.st_size)
        var bytes = [UInt8](repeating: 0, count: Self.trailer)
        let offset = max(0, size - Int64(Self.trailer))
        let count = try check("pread", path) { pread(file.raw, &bytes, Self.trailer, Int(offset)) }
        try self.init(trailer: Array(bytes.prefix(count)), of: size, path)
    }

    /// Writes the devices into a file of their own, which a user may read. Blocks.
    func writeState(of file: SharedDescriptor, to path: String, for user: UInt32) throws {
        let target = try openFile(path, [.writeOnly, .create, .exclusive])
        try Self.copy(file.raw, from: memory, to: target.raw, at: 0, count: state, path)
        try check("fchown", path) { fchown(target.raw, user, user) }
    }

    /// Puts the devices of a saved machine behind its memory. Blocks; nothing of the file but its memory is kept.
    static func append(state path: String, to file: SharedDescriptor) throws -> SavedRun {
        var information = stat()
        try check("fstat", "saved memory of the VM") { fstat(file.raw, &information) }
        let memory = Int64(information.st_size)
        let source = try openFile(path, [.readOnly, .noFollow, .nonBlocking])
        try check("fstat", path) { fstat(source.raw, &information) }
        let run = SavedRun(memory: memory, state: Int64(information.st_size))
        guard memory > 0, run.state > 0, run.state <= largestState else {
            throw CoveyError(
                .failure, "Firecracker saved \(memory) bytes of memory and \(run.state) bytes of device state")
        }
        try copy(source.raw, from: 0, to: file.raw, at: memory, count: run.state, path)
        try writeAll(file.raw, run.trailer, at: Int(memory + run.state), path)
        return run
    }

    /// Copies a range from one file into another. Blocks.
    static func copy(
        _ source: Int32, from offset: Int64, to target: Int32, at place: Int64, count: Int64, _ path: String
    ) throws {
        var buffer = [UInt8](repeating: 0, count: 1 << 20)
        var done: Int64 = 0
        while done < count {
            let wanted = Int(min(Int64(buffer.count), count - done))
            let got = try check("pread", path) { pread(source, &buffer, wanted, Int(offset + done)) }
            guard got > 0 else { throw CoveyError(.corrupt, "\(path) is truncated") }
            try writeAll(target, Array(buffer[..<got]), at: Int(place + done), path)
            done += Int64(got)
        }
    }

    private static func bytes(_ value: Int64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: value >> (8 * Int64($0))) }
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> Int64 {
        bytes.reversed().reduce(0) { $0 << 8 | Int64($1) }
    }
}
