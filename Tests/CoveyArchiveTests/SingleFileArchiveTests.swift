import CoveyModel
import Testing

@testable import CoveyArchive

@Suite("One file from a streamed archive")
struct SingleFileArchiveTests {
    private func read(_ archive: [UInt8], step: Int) throws -> (content: [UInt8], isComplete: Bool) {
        var (reader, content) = (SingleFileArchive(), [UInt8]())
        for start in stride(from: 0, to: archive.count, by: step) {
            reader.append(archive[start...].prefix(step))
            while let bytes = try reader.next() { content += bytes }
        }
        return (content, reader.isComplete)
    }

    @Test("plain, empty and sparse files come out whole, however the stream is cut", arguments: [1, 7, 512, 1 << 20])
    func whole(step: Int) throws {
        let name = Array(String(repeating: "n", count: 200).utf8)
        let pieces = [TarEntry.Piece(offset: 2, length: 1), .init(offset: 5, length: 2)]
        let cases: [(TarEntry, [UInt8], [UInt8])] = [
            (TarEntry(name: name, kind: .file, size: 3), [1, 2, 3], [1, 2, 3]),
            (TarEntry(name: [97], kind: .file), [], []),
            (TarEntry(name: name, kind: .file, size: 9, pieces: pieces), [1, 2, 3], [0, 0, 1, 0, 0, 2, 3, 0, 0]),
            (TarEntry(name: name, kind: .file, size: 2, pieces: []), [], [0, 0]),
        ]
        for (entry, data, expected) in cases {
            #expect(try read(TarHeader.bytes(entry) + data + TarHeader.end, step: step) == (expected, true))
            if !data.isEmpty { #expect(try !read(TarHeader.bytes(entry) + data.dropLast(), step: step).isComplete) }
        }
    }

    @Test("a directory, and a map that exceeds the file, are refused")
    func refusals() {
        for entry in [
            TarEntry(name: [97], kind: .folder),
            TarEntry(name: [97], kind: .file, size: 1, pieces: [.init(offset: 0, length: 5)]),
        ] {
            #expect(throws: CoveyError.self) { try read(TarHeader.bytes(entry) + TarHeader.end, step: 512) }
        }
    }
}
