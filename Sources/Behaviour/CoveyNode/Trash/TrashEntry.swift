internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc

/// A directory of the trash, named `KIND_ID_NUMBER`: hard links to the files of some data, and a description.
struct TrashEntry: Sendable {
    struct Record: Codable, Sendable {
        let reason: String
        let at: Timestamp
        var note: DataNote
        /// Set for the root disk of a replica, which is the raw file ``replicaRoot``.
        var imageDigest: String?
        /// See ``Removal/stack``.
        var stack: String?
        /// See ``Leak/redundant``.
        @FalseWhenAbsent var redundant = false

        func rank(_ kind: DataKind) -> TrashPolicy.Rank {
            if redundant { return .redundant }
            switch kind {
            case .volume: return .volume
            case .snapshot: return .snapshot
            case .vm, .replica, .image, .kernel: return .rootDisk
            }
        }
    }

    static let recordName = "trash.json"
    static let volumeName = "volume.img"
    static let replicaRoot = "replica.raw"
    /// Begins the id by which users name an entry.
    static let idPrefix = "trash:"

    let path: String
    let kind: DataKind
    /// The id of what it was.
    let subject: MachineID
    /// Nil if it cannot be read. Such an entry never expires.
    let record: Record?
    let size: ByteCount

    var id: String { Self.id(at: path) }
    /// The stack that it was part of.
    var stack: String? { record?.note.labels?.stackName ?? record?.stack }

    /// Nil if it has no description.
    var item: TrashPolicy.Item? {
        record.map {
            TrashPolicy.Item(
                path: path, tenant: $0.note.tenant ?? "", rank: $0.rank(kind), at: $0.at, size: size,
                isVolume: kind == .volume)
        }
    }

    static func id(at path: String) -> String { idPrefix + path.dropFirst(parentFolder(path).count + 1) }

    /// Nil if the directory is no entry, or is gone. Blocks.
    init?(at path: String) {
        guard let (kind, subject) = Self.parse(path), let files = try? listFiles(in: path) else { return nil }
        self.path = path
        self.kind = kind
        self.subject = subject
        let bytes = try? readFile("\(path)/\(Self.recordName)", limit: 16 << 20)
        record = bytes.flatMap { try? JSONDecoder().decode(Record.self, from: Data($0)) }
        size = ByteCount(files.reduce(0) { $0 + ((try? FileFacts("\(path)/\($1)").allocated) ?? 0) })
    }

    /// The root disk in an entry's directory, which may stand on layers; nil if its kind has none.
    static func disk(in path: String) -> String? {
        guard let (kind, subject) = parse(path) else { return nil }
        return kind == .vm ? "\(path)/root" : kind == .snapshot ? "\(path)/\(subject).root" : nil
    }

    private static func parse(_ path: String) -> (DataKind, MachineID)? {
        let parts = path.dropFirst(parentFolder(path).count + 1).split(separator: "_").map(String.init)
        guard parts.count == 3, let kind = DataKind(rawValue: parts[0]), let subject = MachineID(parts[1]) else {
            return nil
        }
        return (kind, subject)
    }
}

/// What tells whether two paths are one file.
struct FileIdentity: Sendable {
    let device: UInt64
    let inode: UInt64
    /// Whether the file has another name.
    let isShared: Bool

    /// Blocks.
    init(_ path: String) throws {
        var facts = stat()
        try check("lstat", path) { lstat(path, &facts) }
        device = UInt64(facts.st_dev)
        inode = UInt64(facts.st_ino)
        isShared = facts.st_nlink > 1
    }
}
