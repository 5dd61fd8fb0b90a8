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
        guard memory > 0, state > 0, state <= DeviceState.largest, memory <= size - Int64(Self.trailer),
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

    /// Blocks.
    func devices(in file: SharedDescriptor) throws -> DeviceState {
        DeviceState(try readBytes(file.raw, at: Int(memory), count: Int(state), SaveFiles.subject))
    }

    /// Puts the devices behind the memory in a file. Blocks.
    static func append(_ devices: DeviceState, to file: SharedDescriptor) throws {
        let run = SavedRun(memory: try FileFacts(descriptor: file.raw).size, state: Int64(devices.bytes.count))
        let tail = devices.bytes + run.trailer
        // XFS would allocate far ahead of a write that extends the file.
        try check("ftruncate", SaveFiles.subject) { ftruncate(file.raw, Int(run.memory) + tail.count) }
        try writeAll(file.raw, tail, at: Int(run.memory), SaveFiles.subject)
    }

    private static func bytes(_ value: Int64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: value >> (8 * Int64($0))) }
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> Int64 {
        bytes.reversed().reduce(0) { $0 << 8 | Int64($1) }
    }
}
