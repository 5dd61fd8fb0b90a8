import CoveyArchive
import CoveyModel
import CoveySystem
import CoveyTesting
import Glibc
import Testing

@Suite(.timeLimit(.minutes(Fuzzer.minutes))) struct TarFuzzTests {
    @Test("an archive is unpacked or refused, and nothing outside the destination changes")
    func archives() throws {
        let scratch = try Scratch()
        try scratch.file("tree/a", "some text")
        try link("\(scratch.path)/tree/link", to: "a")
        let file = try openFile("\(scratch.path)/tree/holes", [.readWrite, .create])
        try check("ftruncate") { ftruncate(file.raw, 1 << 20) }
        try check("pwrite") { pwrite(file.raw, "data", 4, 4096) }
        let tar = "\(scratch.path)/a.tar"
        try pack("\(scratch.path)/tree", into: tar)
        try removeTree("\(scratch.path)/tree")
        try scratch.file("outer/bait", "untouched")
        for input in Fuzzer([try readFile(tar)], rounds: 300) {
            try write(input.withTarChecksums, to: tar)
            do { try unpack(tar, to: "\(scratch.path)/outer/target") } catch is CoveyError {
                #expect(!input.isOriginal)
            }
            try removeTree("\(scratch.path)/outer/target")
            #expect(try listFolder("\(scratch.path)/outer") == ["bait"], "\(input)")
            #expect(try listFolder(scratch.path) == ["a.tar", "outer"], "\(input)")
        }
        #expect(try scratch.text("outer/bait") == "untouched")
    }

    @Test("pax records give an entry whose data fits its size and the archive, or an error")
    func paxRecords() throws {
        let scratch = try Scratch()
        let tar = "\(scratch.path)/a.tar"
        let corpus = [
            "mtime=1.5\nuid=1\ngid=2\nsize=4\npath=a/b\nlinkpath=c\nSCHILY.xattr.user.a=b",
            "GNU.sparse.size=10\nGNU.sparse.map=0,2,8,2",
            "GNU.sparse.size=10\nGNU.sparse.offset=2\nGNU.sparse.numbytes=4",
            "GNU.sparse.major=1\nGNU.sparse.realsize=10\nGNU.sparse.name=a",
            "mtime=-9223372036854775808",
        ]
        for input in Fuzzer(corpus.map { Array($0.utf8) }, rounds: 1000) {
            try write(archive(records: input.bytes), to: tar)
            let file = try openFile(tar, .readOnly)
            let reader = TarReader(file.raw)
            do {
                guard let entry = try reader.next(), entry.kind == .file else { continue }
                #expect(entry.data.allSatisfy { $0.offset >= 0 && $0.length <= entry.size - $0.offset }, "\(input)")
                var read: Int64 = 0
                while case let bytes = try reader.data(), !bytes.isEmpty { read += Int64(bytes.count) }
                #expect(read == entry.data.reduce(0) { $0 + $1.length }, "\(input)")
            } catch let error as CoveyError {
                #expect([.invalid, .unavailable, .exhausted].contains(error.code), "\(input): \(error)")
                #expect(!input.isOriginal || input.origin > 2, "\(input): \(error)")
            }
        }
    }

    /// An archive of one file of four bytes, with one pax record for each line.
    private func archive(records lines: [UInt8]) -> [UInt8] {
        var records: [UInt8] = []
        for line in lines.split(separator: 10) {
            let length = String(line.count + 8)
            records += Array((String(repeating: "0", count: 6 - length.count) + length + " ").utf8)
            records += line + [10]
        }
        var head = TarHeader.bytes(TarEntry(name: [120], kind: .file, size: Int64(records.count)))
        // The type changes from "0" to "x", and the name the other way, which keeps the checksum.
        head.swapAt(0, 156)
        var bytes = head + records
        bytes += [UInt8](repeating: 0, count: TarHeader.padding(after: Int64(records.count)))
        bytes += TarHeader.bytes(TarEntry(name: [97], kind: .file, size: 4))
        return bytes + [UInt8](repeating: 1, count: 512) + TarHeader.end
    }

    private func write(_ bytes: [UInt8], to path: String) throws {
        let file = try openFile(path, [.writeOnly, .create, .truncate])
        try writeAll(file.raw, bytes)
    }
}
