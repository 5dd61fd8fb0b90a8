import CoveySystem
import Glibc
import Testing

@testable import CoveyGuest

@Suite("Stand-ins of watched files")
final class WatchMirrorTests {
    private let base = "/tmp/cvy-mirror-\(UInt64.random(in: .min ... .max))"
    private let inotify = inotify_init1(O_NONBLOCK | O_CLOEXEC)
    private var paths: [Int32: String] = [:]
    private var share: String { "\(base)/share" }

    deinit {
        close(inotify)
        try? removeTree(base)
    }

    private func mirror(with files: String...) throws -> WatchMirror {
        for file in files {
            try makeFolder(parentFolder(share + file))
            _ = try openFile(share + file, [.writeOnly, .create])
        }
        return try WatchMirror(in: "\(base)/mirror")
    }

    private func watch(_ path: String, in mirror: WatchMirror) throws {
        let watch = try mirror.watch(share + path) { [inotify] standIn throws(SystemError) in
            try check("inotify_add_watch") { inotify_add_watch(inotify, standIn, InotifyMask.changes.rawValue) }
        }
        paths[watch] = path
    }

    private func events() throws -> [String] {
        InotifyEvent.all(in: try readSome(inotify) ?? []).map {
            "\(String($0.mask.rawValue, radix: 16)) \(paths[$0.watch] ?? "?")/\($0.name)"
        }
    }

    @Test("a tree that is moved away is deleted from the inside, and a new directory reports what it already has")
    func outside() throws {
        let mirror = try mirror(with: "/old/inner/a")
        for path in ["", "/old", "/old/inner"] { try watch(path, in: mirror) }
        #expect(try events().isEmpty)
        try #require(rename("\(share)/old", "\(share)/new") == 0)
        mirror.reconcile("\(share)/old")
        #expect(
            try events() == [
                "200 /old/inner/a", "400 /old/inner/", "8000 /old/inner/", "40000200 /old/inner", "400 /old/",
                "8000 /old/", "40000200 /old",
            ])
        mirror.reconcile("\(share)/new")
        try watch("/new", in: mirror)
        #expect(try events() == ["40000100 /new", "40000100 /new/inner"])
    }

    @Test("a file that an editor replaces ends its own watch, and is modified for its directory")
    func replaced() throws {
        let mirror = try mirror(with: "/a", "/draft")
        for path in ["", "/a"] { try watch(path, in: mirror) }
        try #require(rename("\(share)/draft", "\(share)/a") == 0)
        mirror.reconcile("\(share)/a")
        #expect(try events() == ["4 /a/", "400 /a/", "8000 /a/", "2 /a", "8 /a"])
    }

    @Test("the guest's own renames are repeated, also between files whose stand-ins are one inode")
    func own() throws {
        let mirror = try mirror(with: "/a", "/b", "/inner/c")
        try watch("", in: mirror)
        for (old, new) in [("a", "d"), ("d", "b"), ("inner/c", "c"), ("b", "inner/b")] {
            try #require(rename("\(share)/\(old)", "\(share)/\(new)") == 0)
        }
        mirror.replayEvents()
        #expect(try events() == ["40 /a", "80 /d", "200 /d", "80 /b", "80 /c", "40 /b"])
    }
}
