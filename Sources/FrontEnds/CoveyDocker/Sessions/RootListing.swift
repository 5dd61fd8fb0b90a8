internal import CoveyArchive
internal import CoveyBuild
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// The paths of a root file system, with what tells whether each has changed.
struct RootListing: Sendable {
    /// With Docker's numbers.
    enum Change: Int {
        case changed, added, deleted
    }

    /// Bytes of memory that one may take: enough for about a million files.
    private static let capacity = 128 << 20
    /// What Covey provides. Docker does not list its own either.
    private static let provided = [
        "/dev", "/proc", "/sys", "/run/covey", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/etc/mtab",
    ]

    private var scanner = TarScanner()
    private var hashes: [String: Int] = [:]
    private var used = 0

    init() {}

    init(of machine: VirtualMachine, _ client: CoveyClient) async throws {
        let listing = Guarded(RootListing())
        try await client.exportRoot(of: machine) { bytes in try listing.use { try $0.feed(bytes) } }
        self = listing.use { $0 }
    }

    /// Takes the next bytes of its archive.
    mutating func feed(_ bytes: [UInt8]) throws {
        for var entry in try scanner.feed(bytes) {
            let path = (entry.components ?? []).map { "/" + String(decoding: $0, as: UTF8.self) }.joined()
            guard !path.isEmpty, !Self.provided.contains(where: { path.subpath(below: $0) != nil }) else { continue }
            used += path.utf8.count + 64
            guard used <= Self.capacity else {
                throw CoveyError(
                    .exhausted, "the container has too many files to compare", remedy: "use docker export instead")
            }
            if entry.kind == .folder {
                // Covey's own mount points change these.
                entry.seconds = 0
                entry.nanoseconds = 0
            }
            hashes[path] = entry.hashValue
        }
    }

    /// Sorted by path. A directory counts as changed if anything in it is, and stands for its contents if it is deleted.
    func changes(since before: RootListing) -> [(path: String, change: Change)] {
        var found: [String: Change] = [:]
        for (path, hash) in hashes where before.hashes[path] != hash {
            found[path] = before.hashes[path] == nil ? .added : .changed
        }
        for path in before.hashes.keys where hashes[path] == nil {
            let parent = parentFolder(path)
            if parent == "/" || hashes[parent] != nil { found[path] = .deleted }
        }
        for path in found.keys {
            var parent = parentFolder(path)
            while parent != "/", found[parent] == nil {
                found[parent] = .changed
                parent = parentFolder(parent)
            }
        }
        return found.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}
