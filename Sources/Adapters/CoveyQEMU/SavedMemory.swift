internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// What was written of a machine, as QEMU's migrations do and ``StateWriter``: its memory can be put into a file that
/// several machines share. Source: QEMU 7.2, migration/savevm.c and migration/ram.c.
struct SavedMemory {
    /// What stands before a section.
    private enum Section: UInt64 {
        case start = 1
        case part, end, full
        case configuration = 7
        case footer = 0x7E
    }

    /// What follows a word, by its lowest 12 bits; the others are where in its block a page lies. Pages without a name
    /// are of the block that was named last.
    private enum Entry: UInt64 {
        case blocks = 0x04
        case end = 0x10
        case namedZeros = 0x02
        case zeros = 0x22
        case namedPage = 0x08
        case page = 0x28
    }

    private var reader: StateReader
    private var pages: PageWriter
    /// Whether the block that was named last is the machine's memory. What others have at first is their device's matter.
    private var isMemory = false
    /// Where in the machine's memory the last of its pages so far lies.
    private var furthest: UInt64?

    /// Puts the machine's memory into a file of its own, which is new, and its devices into another. Returns whether the
    /// state was understood; both files are of no use otherwise. Blocks. Errors: what memory and disk answer.
    static func split(
        _ file: SharedDescriptor, memory: SharedDescriptor, devices: SharedDescriptor, _ cancellation: Cancellation
    ) throws -> Bool {
        let size = Int(try FileFacts(descriptor: memory.raw).size)
        var state = SavedMemory(reader: StateReader(file, cancellation), pages: PageWriter(memory, size: size))
        do {
            try state.readSections()
            try state.pages.flush()
            // The first section of the devices' begins where its kind stands.
            try DeviceState.write(try state.reader.rest(from: state.reader.place - 1), to: devices)
        } catch is NotUnderstood { return false }
        return true
    }

    /// Goes through all that comes before the devices.
    private mutating func readSections() throws {
        guard try reader.number(4) == 0x5145_564D, try reader.number(4) == 3 else { throw NotUnderstood() }
        var kind = try readKind()
        if kind == .configuration {
            _ = try reader.name(4)
            kind = try readKind()
        }
        var memory: UInt64?
        while kind != .full {
            let section = try reader.number(4)
            switch kind {
            case .start:
                // Its instance and its version.
                guard try reader.name() == "ram", try reader.number(8) == 4 else { throw NotUnderstood() }
                memory = section
            case .part, .end:
                guard section == memory else { throw NotUnderstood() }
            case .full, .configuration, .footer: throw NotUnderstood()
            }
            try readPages()
            guard try readKind() == .footer, try reader.number(4) == section else { throw NotUnderstood() }
            kind = try readKind()
        }
    }

    private mutating func readKind() throws -> Section {
        guard let kind = Section(rawValue: try reader.number(1)) else { throw NotUnderstood() }
        return kind
    }

    /// Goes through a section of the memory.
    private mutating func readPages() throws {
        while true {
            let word = try reader.number(8)
            let offset = word & ~0xFFF
            guard let entry = Entry(rawValue: word & 0xFFF) else { throw NotUnderstood() }
            switch entry {
            case .end: return
            case .blocks: try readBlocks(offset)
            case .namedPage:
                isMemory = try reader.name() == StateWriter.block
                try readPage(at: offset)
            case .page: try readPage(at: offset)
            case .namedZeros:
                isMemory = try reader.name() == StateWriter.block
                try readFill(at: offset)
            case .zeros: try readFill(at: offset)
            }
        }
    }

    private mutating func readPage(at offset: UInt64) throws {
        guard isMemory else { return reader.skip(GuestMemory.pageSize) }
        furthest = max(furthest ?? 0, offset)
        let page = try reader.take(GuestMemory.pageSize)
        try pages.put(page, at: offset)
    }

    /// Reads the byte that a page is full of.
    private mutating func readFill(at offset: UInt64) throws {
        let fill = try reader.number(1)
        guard isMemory else { return }
        // New memory has zeros anyway. A small file must not fill the host's memory: nobody writes others, or writes a page
        // that stands still twice.
        guard fill == 0, furthest.map({ offset > $0 }) ?? true else { throw NotUnderstood() }
        furthest = offset
    }

    /// Goes through the blocks' names and sizes, which have a sum.
    private mutating func readBlocks(_ sum: UInt64) throws {
        var left = sum
        while left > 0 {
            _ = try reader.name()
            let size = try reader.number(8)
            guard size <= left else { throw NotUnderstood() }
            left -= size
        }
    }
}

/// Something of a stream that is not known here, or its end where more should come.
private struct NotUnderstood: Error {}

/// Reads numbers and names of a file from its front.
private struct StateReader {
    private static let piece = 1 << 20

    /// Where the next byte lies.
    private(set) var place = 0
    private let file: SharedDescriptor
    private let cancellation: Cancellation
    private var buffer = [UInt8](repeating: 0, count: StateReader.piece)
    /// What of the file is in the buffer.
    private var held = 0..<0

    init(_ file: SharedDescriptor, _ cancellation: Cancellation) {
        self.file = file
        self.cancellation = cancellation
    }

    mutating func skip(_ count: Int) { place += count }

    /// A number of up to 8 bytes, the highest first.
    mutating func number(_ count: Int) throws -> UInt64 { try take(count).reduce(0) { $0 << 8 | UInt64($1) } }

    /// A text after its length, which is a number of so many bytes.
    mutating func name(_ count: Int = 1) throws -> String {
        let length = try number(count)
        guard length <= 255 else { throw NotUnderstood() }
        return String(decoding: try take(Int(length)), as: UTF8.self)
    }

    /// All from a place on.
    func rest(from place: Int) throws -> [UInt8] {
        let size = Int(try FileFacts(descriptor: file.raw).size)
        guard size - place <= DeviceState.most else { throw NotUnderstood() }
        var bytes = [UInt8](repeating: 0, count: size - place)
        let got = try check("pread", GuestMemory.subject) { pread(file.raw, &bytes, size - place, place) }
        guard got == bytes.count else { throw NotUnderstood() }
        return bytes
    }

    mutating func take(_ count: Int) throws -> ArraySlice<UInt8> {
        if place + count > held.upperBound {
            try cancellation.check()
            let got = try check("pread", GuestMemory.subject) { pread(file.raw, &buffer, buffer.count, place) }
            guard got >= count else { throw NotUnderstood() }
            held = place..<place + got
        }
        let start = place - held.lowerBound
        place += count
        return buffer[start..<start + count]
    }
}

/// Writes pages, many at once where one follows another.
struct PageWriter {
    private static let piece = 1 << 20

    private let file: SharedDescriptor
    private let size: Int
    private var buffer: [UInt8] = []
    /// Where its first byte goes.
    private var start = 0

    init(_ file: SharedDescriptor, size: Int) {
        self.file = file
        self.size = size
    }

    mutating func put(_ page: ArraySlice<UInt8>, at offset: UInt64) throws {
        guard let place = Int(exactly: offset), place <= size - page.count else { throw NotUnderstood() }
        if place != start + buffer.count || buffer.count >= Self.piece {
            try flush()
            start = place
        }
        buffer += page
    }

    mutating func flush() throws {
        try writeAll(file.raw, buffer, at: start, GuestMemory.subject)
        buffer.removeAll(keepingCapacity: true)
    }
}
