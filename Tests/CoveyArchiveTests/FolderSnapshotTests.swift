import CoveyArchive
import CoveyModel
import CoveySystem
import CoveyTesting
import Glibc
import Testing

@Suite struct FolderSnapshotTests {
    /// Joins the parts of a pass to an archive.
    private func join(_ parts: [Range<Int64>], in scratch: Scratch) throws -> String {
        let all = try readFile("\(scratch.path)/spool")
        try writeFileAtomically(
            "\(scratch.path)/joined", parts.flatMap { all[Int($0.lowerBound)..<Int($0.upperBound)] })
        return "\(scratch.path)/joined"
    }

    @discardableResult
    private func restore(_ archive: String, to path: String, isFile: Bool = false, replaces: Bool = false) throws
        -> UnpackedDirectory
    {
        let file = try openFile(archive, .readOnly)
        let unpacked = try FolderRestore(to: path).unpack(from: file.raw, isFile: isFile, replaces: replaces) { _, _ in
            true
        }
        try file.close()
        return unpacked
    }

    private func listing(_ path: String) async throws -> String {
        let script = "cd $0; find . -printf '%p %y %m %n %l\\n' | sort; find . -type f -exec cksum {} + | sort"
        return try await tool("sh", "-c", script, path)
    }

    @Test("after any changes between its passes, the last one has the directory, and copies no settled file again")
    func passes() async throws {
        let scratch = try Scratch()
        let source = "\(scratch.path)/source"
        try scratch.file("source/large", String(repeating: "x", count: 1 << 20))
        for number in 0..<30 { try scratch.file("source/\(number % 3)/\(number)", "old \(number)") }
        try await tool("sh", "-c", "cd $0; ln 0/0 twin; ln -s /etc/shadow link", source)
        // A younger file could change again without its time changing.
        try await Task.sleep(for: .seconds(3.1))
        let spool = try openFile("\(scratch.path)/spool", [.writeOnly, .create])
        let snapshot = FolderSnapshot(of: source, isFile: false, skipping: [], to: spool.raw)
        var random = SeededGenerator(seed: 1)
        for round in 0..<8 {
            let parts = try snapshot.pass(isFinal: true)
            try restore(try join(parts, in: scratch), to: "\(scratch.path)/copy\(round)")
            #expect(try await listing("\(scratch.path)/copy\(round)") == listing(source), "round \(round)")
            let edits = (0..<5).map { _ in
                let from = Int.random(in: 0..<30, using: &random)
                let to = Int.random(in: 0..<30, using: &random)
                let old = "\(from % 3)/\(from)"
                let new = "\(to % 3)/\(to)"
                let choices = [
                    "printf NEW 1<>\(old)", "rm \(old)", "mv \(old) \(new)", "ln -f \(old) \(new)", "chmod 600 \(old)",
                ]
                return choices[.random(in: choices.indices, using: &random)]
            }
            try await tool("sh", "-c", "cd $0; \(edits.joined(separator: "; ")); true", source)
        }
        #expect(try FileFacts(descriptor: spool.raw).size < 2 << 20)
    }

    @Test("a restore overwrites nothing, renames what it replaces, and leaves no program that runs as its owner")
    func placing() async throws {
        let scratch = try Scratch()
        try scratch.file("source/skipped/secret", "left out")
        try scratch.file("source/tool", "data")
        try await tool("chmod", "6755", "\(scratch.path)/source/tool")
        let spool = try openFile("\(scratch.path)/spool", [.writeOnly, .create])
        let parts = try FolderSnapshot(
            of: "\(scratch.path)/source", isFile: false, skipping: ["/skipped"], to: spool.raw
        )
        .pass(isFinal: true)
        try spool.close()
        let archive = try join(parts, in: scratch)

        try scratch.file("taken/tool", "mine")
        #expect(throws: CoveyError.self) { try restore(archive, to: "\(scratch.path)/taken") }
        #expect(
            try restore(archive, to: "\(scratch.path)/taken", replaces: true).aside == "\(scratch.path)/taken.aside-1")
        #expect(try scratch.text("taken.aside-1/tool") == "mine")
        try scratch.folder("disk/lost+found")
        try restore(archive, to: "\(scratch.path)/disk")
        try restore(archive, to: "\(scratch.path)/new/parents/data")
        for place in ["taken", "disk", "new/parents/data"] {
            #expect(
                try scratch.text("\(place)/tool") == "data" && listFolder("\(scratch.path)/\(place)/skipped").isEmpty)
            #expect(try await tool("stat", "-c", "%a", "\(scratch.path)/\(place)/tool") == "755\n")
        }
        #expect(try await tool("find", scratch.path, "-name", "*covey*", "-mindepth", "1") == "")
    }

    @Test("a restore keeps harmless modes, FIFOs and the times of directories, and names the files that lose a bit")
    func modes() async throws {
        let scratch = try Scratch()
        for name in ["skipped/file", "shared/tool", "tmp/tool"] { try scratch.file("source/\(name)", "data") }
        let script =
            "cd $0; mkfifo -m 640 pipe; chmod 4755 shared/tool; chmod 2755 tmp/tool; chmod 2770 . shared; "
            + "chmod 1777 tmp; touch -d @1000000000 . skipped"
        try await tool("sh", "-c", script, "\(scratch.path)/source")
        let spool = try openFile("\(scratch.path)/spool", [.writeOnly, .create])
        let snapshot = FolderSnapshot(
            of: "\(scratch.path)/source", isFile: false, skipping: ["/skipped"], to: spool.raw)
        let parts = try snapshot.pass(isFinal: true)
        try spool.close()
        let result = try restore(try join(parts, in: scratch), to: "\(scratch.path)/copy")
        #expect(result.differences == ["2 files have lost their setuid or setgid bits, the first being shared/tool"])
        let facts = "cd $0; stat -c %A . shared tmp pipe tmp/tool; stat -c %Y . skipped"
        let shown = try await tool("sh", "-c", facts, "\(scratch.path)/copy")
        #expect(shown == "drwxrws---\ndrwxrws---\ndrwxrwxrwt\nprw-r-----\n-rwxr-xr-x\n1000000000\n1000000000\n")
    }

    @Test("the restored directory itself gets its extended attributes")
    func attributes() async throws {
        let scratch = try Scratch()
        var root = TarEntry(name: Array("./".utf8), kind: .folder, mode: 0o755, user: getuid(), group: getgid())
        root.attributes = [TarEntry.Attribute(name: Array("user.team".utf8), value: Array("shop".utf8))]
        try archive([(root, [])], into: "\(scratch.path)/tar")
        #expect(try restore("\(scratch.path)/tar", to: "\(scratch.path)/data").differences.isEmpty)
        let read = "import os, sys; print(os.getxattr(sys.argv[1], 'user.team').decode())"
        #expect(try await tool("python3", "-c", read, "\(scratch.path)/data") == "shop\n")
    }

    @Test("a restore names the devices that it leaves out")
    func devices() throws {
        let scratch = try Scratch()
        let root = TarEntry(name: Array("./".utf8), kind: .folder, mode: 0o755, user: getuid(), group: getgid())
        let device = TarEntry(name: Array("./null".utf8), kind: .characters(major: 1, minor: 3))
        try archive([(root, []), (device, [])], into: "\(scratch.path)/tar")
        let result = try restore("\(scratch.path)/tar", to: "\(scratch.path)/data")
        #expect(result.note(at: "/data") == "in /data, 1 device was left out: null")
        #expect(try listFolder("\(scratch.path)/data").isEmpty)
    }

    @Test("a forged archive writes nothing outside its directory, and leaves nothing")
    func forged() throws {
        let scratch = try Scratch()
        try scratch.folder("outside")
        let link = TarEntry(name: Array("./out".utf8), kind: .link, link: Array("\(scratch.path)/outside".utf8))
        for name in ["./out/file", "../outside/file"] {
            try archive([(link, []), (TarEntry(name: Array(name.utf8), kind: .file), [])], into: "\(scratch.path)/tar")
            #expect(throws: CoveyError.self) { try restore("\(scratch.path)/tar", to: "\(scratch.path)/data") }
            #expect(
                try listFolder(scratch.path).sorted() == ["outside", "tar"]
                    && listFolder("\(scratch.path)/outside").isEmpty)
        }
    }
}
