import CoveyArchive
import Testing

@testable import CoveyDocker

@Suite struct RootListingTests {
    private func entry(_ name: String, size: Int64 = 0, seconds: Int64 = 1, mode: UInt32 = 0o755) -> TarEntry {
        TarEntry(
            name: Array("./\(name)".utf8), kind: name.hasSuffix("/") ? .folder : .file, mode: mode, seconds: seconds,
            size: size)
    }

    private func listing(_ entries: [TarEntry], step: Int) throws -> RootListing {
        var bytes = entries.flatMap {
            TarHeader.bytes($0) + [UInt8](repeating: 7, count: Int($0.size) + TarHeader.padding(after: $0.size))
        }
        bytes += TarHeader.end
        var listing = RootListing()
        for start in stride(from: 0, to: bytes.count, by: step) {
            try listing.feed(Array(bytes[start...].prefix(step)))
        }
        return listing
    }

    @Test("changes are those that Docker lists, however the archive is cut", arguments: [100, 512, 1 << 20])
    func changes(step: Int) throws {
        let long = "usr/" + String(repeating: "n", count: 200)
        let same = [entry("usr/"), entry(long, size: 700), entry("a/"), entry("a/b/"), entry("etc/")]
        let before = [entry("a/b/c", size: 3), entry("old/"), entry("old/file"), entry("tmp/"), entry("mode")]
        let after = [
            entry("a/b/c", size: 3, seconds: 2), entry("tmp/", seconds: 9), entry("mode", mode: 0o600),
            entry("new/"), entry("new/file", size: 1024), entry("etc/hosts"),
        ]
        let found = try listing(same + after, step: step).changes(since: listing(same + before, step: step))
        #expect(
            found.map { "\($0.change) \($0.path)" } == [
                "changed /a", "changed /a/b", "changed /a/b/c", "changed /mode", "added /new", "added /new/file",
                "deleted /old",
            ])
    }
}
