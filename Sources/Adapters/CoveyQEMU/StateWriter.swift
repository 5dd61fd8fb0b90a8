internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// Writes a machine that stands still as QEMU's migrations do, so that a QEMU can read it. These look at all memory, and the
/// host has to give a page for each that the guest has never used; here nothing is looked at but what is there, and pages of
/// zeros are left out, which new memory has anyway. Source: QEMU 7.2, migration/savevm.c and migration/ram.c.
struct StateWriter {
    /// The machine's memory, as the command line names it.
    static let block = "mem0"
    private static let piece = 1 << 20
    /// The number of the memory's section, which no device has.
    private static let section: UInt64 = 1 << 16

    private let file: SharedDescriptor
    private let cancellation: Cancellation
    private var buffer: [UInt8] = []
    private var place = 0
    private var isNamed = false

    /// Writes memory and devices into an empty file. Blocks. Errors: what the disk answers.
    ///
    /// - Parameter devices: Their sections, as QEMU writes them.
    static func write(
        _ memory: GuestMemory, _ devices: [UInt8], to file: SharedDescriptor, _ cancellation: Cancellation
    ) throws {
        var writer = StateWriter(file: file, cancellation: cancellation)
        writer.buffer = DeviceState.head + DeviceState.kind
        writer.begin(1)
        writer.buffer += DeviceState.text("ram") + number(0, 4) + number(4, 4)
        let size = UInt64(memory.size)
        writer.buffer += number(size | 0x04, 8) + DeviceState.text(block) + number(size, 8)
        writer.end()
        writer.begin(3)
        var changed = [Bool](repeating: false, count: memory.isPrivate ? memory.size / GuestMemory.pageSize : 0)
        try memory.readChanges(cancellation) { bytes, place in
            for index in 0..<bytes.count / GuestMemory.pageSize {
                changed[place / GuestMemory.pageSize + index] = true
            }
            try writer.put(bytes, at: place) { _ in true }
        }
        try memory.readFile(cancellation) { bytes, place in
            try writer.put(bytes, at: place) { changed.isEmpty || !changed[$0 / GuestMemory.pageSize] }
        }
        writer.end()
        writer.buffer += devices
        try writer.flush()
    }

    private init(file: SharedDescriptor, cancellation: Cancellation) {
        self.file = file
        self.cancellation = cancellation
    }

    private mutating func begin(_ kind: UInt8) { buffer += [kind] + Self.number(Self.section, 4) }

    private mutating func end() { buffer += Self.number(0x10, 8) + [0x7E] + Self.number(Self.section, 4) }

    /// Takes the pages of a part that are wanted, by where they lie, and hold anything.
    private mutating func put(_ bytes: ArraySlice<UInt8>, at place: Int, where isWanted: (Int) -> Bool) throws {
        for start in stride(from: 0, to: bytes.count, by: GuestMemory.pageSize) {
            let page = bytes[bytes.startIndex + start..<bytes.startIndex + start + GuestMemory.pageSize]
            guard isWanted(place + start), !page.isZero else { continue }
            // Pages without a name are of the block that was named last.
            buffer += Self.number(UInt64(place + start) | (isNamed ? 0x28 : 0x08), 8)
            if !isNamed { buffer += DeviceState.text(Self.block) }
            isNamed = true
            buffer += page
            if buffer.count >= Self.piece { try flush() }
        }
    }

    private mutating func flush() throws {
        try cancellation.check()
        try writeAll(file.raw, buffer, at: place, GuestMemory.subject)
        place += buffer.count
        buffer.removeAll(keepingCapacity: true)
    }

    /// The highest byte first.
    private static func number(_ value: UInt64, _ count: Int) -> [UInt8] {
        (0..<count).reversed().map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
    }
}
