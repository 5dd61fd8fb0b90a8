import CoveySystem
import Glibc
import Testing

@testable import CoveyArtifacts

@Suite(.timeLimit(.minutes(5)))
struct SharedBlocksTests {
    @Test("on XFS, shifted content takes no space twice, and outlives the other file")
    func shifted() async throws {
        try await withScratch { directory in
            @Sendable func run(_ script: String) async throws -> String {
                try await Tool(name: "sh", package: "dash").run(
                    ["-ec", "cd \(directory); \(script)"], limit: .seconds(60)
                ).text
            }
            // The descriptor keeps the detached file system until the test ends, however it ends.
            _ = try await run("truncate -s 320M disk; mkfs.xfs -q -m reflink=1 disk; mkdir m; mount -o loop disk m")
            let root = try openFile("\(directory)/m", [.readOnly, .directory]).release()
            defer { close(root) }
            let xfs = "/proc/\(try linkTarget("/proc/self"))/fd/\(root)"
            let free = "sync -f \(xfs)/new; stat -f --printf %f \(xfs)/new"
            let before = try await run(
                """
                umount -l m; head -c 1M /dev/urandom >\(xfs)/old
                head -c 12K /dev/urandom | cat - \(xfs)/old | tee expected >\(xfs)/new; \(free)
                """)
            try await BlockingPool().run { try SharedBlocks.share("\(xfs)/new", with: "\(xfs)/old", $0) }
            let after = try await run("\(free); rm \(xfs)/old; cmp expected \(xfs)/new")
            #expect(try #require(Int(after)) - #require(Int(before)) >= 250)
        }
    }
}
