import CoveyGuestProtocol
import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyGuest

@Suite("The guest's file server", .timeLimit(.minutes(10)))
final class FileServerTests {
    private let directory = "/tmp/cvy-files-\(UInt32.random(in: .min ... .max))"
    private var home: String { "\(directory)/home" }
    private var accounts: Accounts { Accounts(passwd: "web:x:1000:100::\(home):/bin/sh\n", group: "users:x:100:\n") }

    init() throws { try makeFolder(home) }

    deinit { try? removeTree(directory) }

    /// Sends a request and then frames of content, and returns the output.
    @discardableResult
    private func serve(_ request: GuestFileRequest, _ frames: [String] = []) throws -> [UInt8] {
        try writeFileAtomically("\(directory)/in", request.frame + frames.flatMap { FileFrame.wrap(Array($0.utf8)) })
        try writeFileAtomically("\(directory)/out", [])
        let input = try openFile("\(directory)/in", .readOnly)
        let output = try openFile("\(directory)/out", .writeOnly)
        try FileServer(input: input.raw, output: output.raw, accounts: accounts).serve(defaultUser: "web")
        return try readFile("\(directory)/out")
    }

    private func entries(_ request: GuestFileRequest, _ frames: [String] = []) throws -> [FileEntry] {
        var output = try serve(request, frames)
        return try FileFrame.takeReplies(&output).compactMap { if case .entry(let entry) = $0 { entry } else { nil } }
    }

    private func changes(_ watch: DirectoryWatch) throws -> [String] {
        var output = try watch.drain()
        return try FileFrame.takeReplies(&output).map {
            if case .event(let event) = $0 { "\(event.change) \(event.path)" } else { "\($0)" }
        }
    }

    private func write(_ path: String) throws { try serve(GuestFileRequest(.write, path), ["old", ""]) }

    private func move(_ path: String, to destination: String) throws {
        var request = GuestFileRequest(.move, path)
        request.argument = destination
        try serve(request)
    }

    private func watch(depth: UInt32) throws -> DirectoryWatch {
        var request = GuestFileRequest(.watch, home)
        request.depth = depth
        return try DirectoryWatch(home, request, tree: FileTree(accounts: accounts))
    }

    @Test("a write creates the file and its directories for the user, relative to the home directory")
    func created() throws {
        let file = try #require(try entries(GuestFileRequest(.write, "~/a/b/file"), ["one", "two", ""]).first)
        #expect(file.path == "\(home)/a/b/file")
        #expect(file.size == 6)
        #expect([file.owner, file.group] == ["web", "users"])
        #expect(try entries(GuestFileRequest(.stat, "a")).map(\.owner) == ["web"])
        #expect(try serve(GuestFileRequest(.read, "a/b/file")) == Array("onetwo".utf8))
    }

    @Test("an interrupted upload leaves no new file, and keeps the content of an old one", arguments: ["new", "kept"])
    func interrupted(_ name: String) throws {
        try write("kept")
        let error = #expect(throws: CoveyError.self) { try self.serve(GuestFileRequest(.write, name), ["half"]) }
        #expect(error?.code == .cancelled)
        #expect(try listFolder(home) == ["kept"])
        #expect(try readText("\(home)/kept") == "old")
    }

    @Test("a listing stops at its depth, and neither it nor a removal follows a link")
    func links() throws {
        try write("a/b/file")
        try #require(symlink("a", "\(home)/link") == 0)
        var request = GuestFileRequest(.list, ".")
        request.depth = 2
        let listed = try entries(request)
        #expect(listed.map(\.path) == ["\(home)/a", "\(home)/a/b", "\(home)/link"])
        #expect(listed.map(\.linkTarget) == [nil, nil, "\(home)/a"])
        try serve(GuestFileRequest(.remove, "link"))
        #expect(try listFolder(home) == ["a"])
        #expect(fileExists("\(home)/a/b/file"))
    }

    @Test(
        "a request that cannot be served fails with its code, and changes nothing",
        arguments: [
            (GuestFileRequest(.stat, "missing"), ErrorCode.notFound),
            (GuestFileRequest(.stat, "a/file/below"), .notFound),
            (GuestFileRequest(.stat, "a", user: "stranger"), .invalid),
            (GuestFileRequest(.read, "fifo"), .invalid),
            (GuestFileRequest(.write, "fifo"), .invalid),
            (GuestFileRequest(.write, "a"), .invalid),
            (GuestFileRequest(.list, "a/file"), .invalid),
            (GuestFileRequest(.makeDirectory, "a"), .conflict),
            (GuestFileRequest(.makeDirectory, "a/file"), .invalid),
            (GuestFileRequest(.move, "missing"), .notFound),
        ])
    func refused(_ request: GuestFileRequest, _ code: ErrorCode) throws {
        try write("a/file")
        try #require(mkfifo("\(home)/fifo", 0o600) == 0)
        let watch = try watch(depth: 2)
        let error = #expect(throws: CoveyError.self) { try self.serve(request, ["new", ""]) }
        #expect(error?.code == code)
        #expect(try changes(watch) == [])
    }

    @Test("a recursive watch reports what a new directory already holds, and follows its moves")
    func recursiveWatch() throws {
        let watch = try watch(depth: 2)
        try write("a/b/file")
        // The last event is the change of owner.
        #expect(try changes(watch) == ["create a", "create a/b", "create a/b/file", "chmod a"])
        try move("a/b", to: "c")
        #expect(try changes(watch) == ["rename a/b", "create c", "create c/file"])
        try serve(GuestFileRequest(.remove, "c/file"))
        #expect(try changes(watch) == ["remove c/file"])
        try move("c", to: "../outside")
        try write("../outside/file")
        #expect(try changes(watch) == ["rename c"])
    }

    @Test("a plain watch ignores subdirectories, and reports the removal of its own directory")
    func plainWatch() async throws {
        try serve(GuestFileRequest(.makeDirectory, "a"))
        let watch = try watch(depth: 1)
        try write("a/file")
        #expect(try changes(watch) == [])
        try removeTree(home)
        // A process that another test is starting can hold the directory open, which delays the last event.
        var seen = try changes(watch)
        while seen.count < 2 {
            try await Task.sleep(for: .milliseconds(10))
            seen += try changes(watch)
        }
        #expect(seen == ["remove a", "remove ."])
    }
}
