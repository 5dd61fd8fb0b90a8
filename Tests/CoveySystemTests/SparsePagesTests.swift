import CCovey
import CoveySystem
import Glibc
import Testing

@Suite("The pages of sparse files") struct SparsePagesTests {
    private static let page = SparseFile.page

    /// Pages that are each filled with one byte, and a short last one.
    private func file(_ pages: [UInt8]) throws -> FileDescriptor {
        try memoryFile(named: "pages", pages.flatMap { [UInt8](repeating: $0, count: Self.page) } + [7, 7])
    }

    private func checksum(_ pages: [UInt8]) throws -> UInt64 {
        let file = try file(pages)
        return try SparseFile.checksum(of: file.raw, Cancellation())
    }

    @Test("punching holes frees the zeros, and changes neither the content nor the checksum")
    func punched() throws {
        let file = try file([1, 0, 0, 2, 0])
        let before = try readBytes(file.raw, at: 0, count: 1 << 20, "")
        try SparseFile.punchZeros(in: file.raw, Cancellation())
        #expect(try FileFacts(descriptor: file.raw).allocated == 3 * Self.page)
        #expect(try readBytes(file.raw, at: 0, count: 1 << 20, "") == before)
        #expect(try SparseFile.checksum(of: file.raw, Cancellation()) == checksum([1, 0, 0, 2, 0]))
    }

    @Test("the checksum is the one that is stored, and notices a changed, lost or moved page")
    func checksums() throws {
        // Computed with the xxHash library.
        #expect(try checksum([1, 0, 2]) == 0xFA8D_F64D_DC1C_21D4)
        let variants: [[UInt8]] = [[1, 0, 2], [1, 0, 3], [0, 0, 2], [1, 2, 0], [2, 0, 1]]
        #expect(try Set(variants.map(checksum)).count == variants.count)
    }

    @Test("a copy writes its zeros or leaves the target's bytes there", arguments: [false, true])
    func copied(skips: Bool) throws {
        let source = try file([1, 0, 2])
        let target = try file([9, 9, 9])
        var copier = RangeCopier(to: target.raw, "pages", Cancellation())
        try copier.copyData(of: source.raw, upTo: 2 * Self.page, zeros: skips ? .skipped(block: Self.page) : .written)
        #expect(try SparseFile.checksum(of: target.raw, Cancellation()) == checksum([1, skips ? 9 : 0, 9]))
    }

    @Test("a copy of sealed memory has its data, and neither its holes nor its zeros")
    func sealed() throws {
        let source = FileDescriptor(owning: covey_guest_memory("pages", Int64(600 * Self.page)))
        let pages: [(number: Int, byte: UInt8)] = [(1, 1), (2, 0)] + (200..<600).map { ($0, UInt8($0 % 250 + 1)) }
        for (number, byte) in pages {
            try writeAll(source.raw, [UInt8](repeating: byte, count: Self.page), at: number * Self.page, "")
        }
        #expect(covey_seal_memory(source.raw) == 0)
        let target = try memoryFile(named: "copy", [])
        var copier = RangeCopier(to: target.raw, "pages", Cancellation())
        try copier.copyData(of: source.raw, upTo: 600 * Self.page, zeros: .skipped(block: Self.page))
        #expect(try FileFacts(descriptor: target.raw).allocated == 401 * Self.page)
        #expect(
            try readBytes(target.raw, at: 0, count: 4 << 20, "") == readBytes(source.raw, at: 0, count: 4 << 20, ""))
    }
}
