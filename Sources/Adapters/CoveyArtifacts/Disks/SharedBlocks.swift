internal import CoveySystem
internal import Glibc

/// Lets a file share its blocks with another that has the same content at any offset, on XFS and Btrfs.
///
/// The kernel compares the bytes and counts the references, so neither file changes or depends on the other.
struct SharedBlocks {
    private static let block = DiskBlocks.size
    /// Shorter runs would fragment the file for little gain. Btrfs takes no longer ones.
    private static let run = 8...4096
    /// FIDEDUPERANGE. Source: ioctl_fideduperange(2).
    private static let request: UInt = 0xC018_9436

    private let source: Int32
    private let target: Int32

    /// Does nothing on other file systems. Blocks.
    static func share(_ targetPath: String, with sourcePath: String, _ cancellation: Cancellation) throws {
        let source = try openFile(sourcePath, [.readOnly, .noFollow])
        let target = try openFile(targetPath, [.readWrite, .noFollow])
        try SharedBlocks(source: source.raw, target: target.raw).share(cancellation)
    }

    private func share(_ cancellation: Cancellation) throws {
        guard deduplicate(from: 0, to: 0, count: 1) else { return }
        let old = try DiskBlocks(file: source).hashes(cancellation)
        let new = try DiskBlocks(file: target).hashes(cancellation)
        let places = Dictionary(zip(old, old.indices)) { first, _ in first }
        var next = 0
        while next < new.count {
            try cancellation.check()
            var count = 1
            if new[next] != 0, let place = places[new[next]] {
                count = zip(old[place...], new[next...].prefix(Self.run.upperBound)).prefix { $0 == $1 }.count
                if Self.run.contains(count), !deduplicate(from: place, to: next, count: count) { return }
            }
            next += count
        }
    }

    /// Returns false if the file system cannot do it. Blocks that differ stay as they are.
    private func deduplicate(from: Int, to: Int, count: Int) -> Bool {
        // `file_dedupe_range` with one destination, whose last field is the status.
        var range = [from * Self.block, count * Self.block, 1, Int(target), to * Self.block, 0, 0]
        return ioctl(source, Self.request, &range) == 0 && Int32(truncatingIfNeeded: range[6]) >= 0
    }
}
