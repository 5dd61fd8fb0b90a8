internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// A machine's memory as its QEMU has it: a file and, where that is a template, what the machine has changed of it. Source:
/// proc(5), and the kernel's admin-guide/mm/pagemap.rst.
struct GuestMemory: Sendable {
    static let pageSize = 4096
    static let subject = "the VM's memory"
    /// What is read at once.
    private static let piece = 1 << 20
    /// Of so many pages is read at once whose they are.
    private static let pagesAtOnce = 1 << 16

    /// The file.
    let file: SharedDescriptor
    /// Whether nobody can map it any more to change it; who does so already still can.
    let isSealed: Bool
    /// Whether it is a template's, of which the machine has what it changes for itself.
    let isPrivate: Bool
    /// Bytes.
    let size: Int
    private let process: Int32
    /// Where the process has a template.
    private let mappings: [Mapping]

    /// Takes bytes, and where in the memory they lie.
    typealias Taker = (ArraySlice<UInt8>, Int) throws -> Void

    /// Opens the memory of a process. Blocks.
    init(_ path: String, of process: Int32) throws {
        file = SharedDescriptor(try openFile(path, .readWrite))
        isSealed = try check("fcntl F_GET_SEALS", path) { [file] in covey_memory_is_sealed(file.raw) } != 0
        var facts = stat()
        try check("fstat", path) { [file] in fstat(file.raw, &facts) }
        size = Int(facts.st_size)
        self.process = process
        // One that has become a template, and goes on all the same, changes the file.
        mappings = try isSealed ? Mapping.all(of: UInt64(facts.st_ino), in: process) : []
        isPrivate = !mappings.isEmpty
    }

    /// Reads all of the file that was ever used, which the CPUs change unless it is private. Blocks.
    func readFile(_ cancellation: Cancellation, _ take: Taker) throws {
        var buffer = [UInt8](repeating: 0, count: Self.piece)
        var place: Int64 = 0
        while true {
            let start = covey_next_data(file.raw, place)
            if start < 0 {
                guard errno == ENXIO else { throw SystemError("lseek", Self.subject) }
                return
            }
            place = try check("lseek", Self.subject) { covey_next_hole(file.raw, start) }
            try read(Int(start)..<Int(place), from: file, at: Int(start), &buffer, cancellation, take)
        }
    }

    /// Reads what the machine has changed of a template, while its CPUs stand still. Blocks.
    func readChanges(_ cancellation: Cancellation, _ take: Taker) throws {
        guard isPrivate else { return }
        let owners = try openFile("/proc/\(process)/pagemap", .readOnly)
        let space = SharedDescriptor(try openFile("/proc/\(process)/mem", .readOnly))
        var buffer = [UInt8](repeating: 0, count: Self.piece)
        var entries = [UInt64](repeating: 0, count: Self.pagesAtOnce)
        var seen = 0
        for mapping in mappings {
            seen += mapping.count
            var page = 0
            while page < mapping.count / Self.pageSize {
                let wanted = min(Self.pagesAtOnce, mapping.count / Self.pageSize - page)
                let from = (mapping.address / Self.pageSize + page) * 8
                let got = try check("pread", "pagemap") { pread(owners.raw, &entries, wanted * 8, from) } / 8
                guard got > 0 else { throw Self.moved }
                for run in entries[..<got].runs(where: Self.isOwn) {
                    let first = (page + run.lowerBound) * Self.pageSize
                    let part = mapping.offset + first..<mapping.offset + (page + run.upperBound) * Self.pageSize
                    try read(part, from: space, at: mapping.address + first, &buffer, cancellation, take)
                }
                page += got
            }
        }
        guard seen == size else { throw Self.moved }
    }

    private static var moved: CoveyError { CoveyError(.failure, "\(subject) is not mapped at the expected address") }

    /// Whether a page is neither a file's nor absent: bits 63 and 62 say that it is in memory or swapped out, 61 that it
    /// is a file's.
    private static func isOwn(_ entry: UInt64) -> Bool { entry >> 62 != 0 && entry >> 61 & 1 == 0 }

    private struct Mapping {
        /// Where it begins in the process, where in the template, and its bytes.
        var address: Int
        var offset: Int
        var count: Int

        /// The private ones of a file in memory, by its number.
        static func all(of number: UInt64, in process: Int32) throws -> [Mapping] {
            try readText("/proc/\(process)/maps").split(separator: "\n").compactMap { line in
                let words = line.split(separator: " ", omittingEmptySubsequences: true)
                guard words.count > 5, words[1].hasSuffix("p"), words[5].hasPrefix("/memfd:"),
                    UInt64(words[4]) == number
                else { return nil }
                let ends = words[0].split(separator: "-").compactMap { Int($0, radix: 16) }
                guard ends.count == 2, let offset = Int(words[2], radix: 16) else { return nil }
                return Mapping(address: ends[0], offset: offset, count: ends[1] - ends[0])
            }
        }
    }

    /// Reads a part from where it begins in a file.
    private func read(
        _ part: Range<Int>, from source: SharedDescriptor, at start: Int, _ buffer: inout [UInt8],
        _ cancellation: Cancellation, _ take: Taker
    ) throws {
        var place = part.lowerBound
        while place < part.upperBound {
            try cancellation.check()
            let wanted = min(buffer.count, part.upperBound - place)
            let from = start + place - part.lowerBound
            let got = try check("pread", Self.subject) { pread(source.raw, &buffer, wanted, from) }
            guard got > 0, got % Self.pageSize == 0 else { throw Self.moved }
            try take(buffer[..<got], place)
            place += got
        }
    }
}

extension ArraySlice<UInt64> {
    /// The runs of elements that match, in order.
    fileprivate func runs(where matches: (UInt64) -> Bool) -> [Range<Int>] {
        var runs: [Range<Int>] = []
        var index = startIndex
        while index < endIndex {
            let start = index
            while index < endIndex, matches(self[index]) { index += 1 }
            if index > start { runs.append(start..<index) } else { index += 1 }
        }
        return runs
    }
}

extension ArraySlice<UInt8> {
    /// Whether it holds zeros alone.
    var isZero: Bool {
        withUnsafeBytes { bytes in
            guard let start = bytes.baseAddress else { return true }
            return bytes[0] == 0 && memcmp(start, start + 1, bytes.count - 1) == 0
        }
    }
}
