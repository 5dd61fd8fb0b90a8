internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A folder for the time of one verb, inside a repository's own folder, so that it lies on the same file system and
/// nobody else sees it. Its calls block.
final class ScratchFolder: Sendable {
    private static let prefix = "scratch-"

    /// Where it is.
    let path: String
    private let parent: String

    /// Makes one, and removes those whose process is gone.
    init(in commonFolder: String) throws {
        parent = "\(commonFolder)/covey"
        try makeFolder(parent, mode: 0o700)
        for name in try listFolder(parent) where name.hasPrefix(ScratchFolder.prefix) {
            let parts = name.dropFirst(ScratchFolder.prefix.count).split(separator: "-")
            guard let pid = parts.first.flatMap({ Int32($0) }), pid != getpid(), ProcessFacts(pid: pid) == nil else {
                continue
            }
            try removeTree("\(parent)/\(name)")
        }
        let random = String(UInt64.random(in: .min ... .max), radix: 36)
        path = "\(parent)/\(ScratchFolder.prefix)\(getpid())-\(random)"
        try makeFolder(path, mode: 0o700)
    }

    /// Removes it with all in it.
    func remove() throws {
        try removeTree(path)
        // The folder above goes with the last of them.
        _ = rmdir(parent)
    }
}
