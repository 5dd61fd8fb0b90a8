internal import CoveyModel
internal import CoveySystem

/// The files of some data, and the description with which they would enter the ``Trash``.
struct TrashCandidate: Sendable {
    typealias Link = (path: String, name: String)

    let kind: DataKind
    let subject: MachineID
    let links: [Link]
    var record: TrashEntry.Record
    /// The directory that it gets. The same files get the same one, so that a repeat finds it.
    let path: String
    private let size: ByteCount

    /// Nil without files. Blocks.
    init?(_ kind: DataKind, _ subject: MachineID, links: [Link], record: TrashEntry.Record, in directory: String) throws
    {
        guard !links.isEmpty else { return nil }
        self.kind = kind
        self.subject = subject
        self.links = links
        self.record = record
        let number = try links.reduce(UInt64(0)) { try $0 &+ FileIdentity($1.path).inode }
        path = "\(directory)/\(kind.rawValue)_\(subject)_\(number)"
        // The description takes a block too.
        size = ByteCount(try links.reduce(Int64(16 << 10)) { try $0 + FileFacts($1.path).allocated })
    }

    var item: TrashPolicy.Item {
        TrashPolicy.Item(
            path: path, tenant: record.note.tenant ?? "", rank: record.rank(kind), at: record.at, size: size,
            isVolume: kind == .volume)
    }
}
