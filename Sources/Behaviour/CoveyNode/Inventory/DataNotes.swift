internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import Synchronization

/// What a node remembers about its data, for when the record is gone or outdated.
struct DataNote: Hashable, Codable, Sendable {
    var name: String?
    var tenant: String?
    var labels: [String: String]?
    /// The last move to this node that is known to have completed.
    var generation: Int64 = 0
    /// The highest generation that another node is known to have had.
    var newest: Int64 = 0
    /// The node that a VM was last seen on.
    var owner: NodeID?
    /// What a VM that is recovered from the disk is like.
    @Boxed var machine: MachineSpec?
    /// A VM's volumes, and the generation of the first spec that was seen with them.
    var mounts: [VolumeMount] = []
    var mountsSince: Int64 = 0
    var format: VolumeFormat?
    /// That of a removed volume, for its schedule and its replication.
    @Boxed var status: VolumeStatus?
    var image: Image?
    var kernel: Kernel?
    var snapshot: Snapshot?

    mutating func name<Subject>(after metadata: Metadata<Subject>) {
        name = metadata.name
        tenant = metadata.tenant
        labels = metadata.labels.isEmpty ? nil : metadata.labels
    }

    /// What this note of a VM or a volume says about a volume.
    func note(ofVolume id: VolumeID) -> DataNote {
        guard machine != nil || !mounts.isEmpty else { return self }
        var note = DataNote()
        note.name = mounts.first { $0.volumeID == id }?.volume
        note.tenant = tenant
        note.owner = owner
        return note
    }

    /// The image that a disk or snapshot reads from.
    var backing: ImageID? { machine?.imageID ?? snapshot?.spec.content.imageID }
}

/// One file for each ``DataNote``. All methods block.
final class DataNotes: Sendable {
    private let directory: String
    private let lock = Mutex(())

    init(_ layout: NodeLayout) { directory = layout.inventory }

    /// An empty note if there is none, or it is damaged.
    func read(_ kind: DataKind, _ id: String) -> DataNote {
        guard let bytes = try? readFile(path(kind, id), limit: 16 << 20) else { return DataNote() }
        return (try? JSONDecoder().decode(DataNote.self, from: Data(bytes))) ?? DataNote()
    }

    /// Writes only if something has changed. An empty note is removed.
    func update(
        _ kind: DataKind, _ id: String, _ durability: FileDurability = .durable,
        _ change: (inout DataNote) throws -> Void
    ) throws {
        try lock.withLock { _ in
            let old = read(kind, id)
            var new = old
            try change(&new)
            if new == DataNote() { return try removeFile(path(kind, id)) }
            if new != old { try writeFileAtomically(path(kind, id), Array(try JSONEncoder().encode(new)), durability) }
        }
    }

    func ids(_ kind: DataKind) throws -> [String] {
        let prefix = "\(kind.rawValue)-"
        return try listFolder(directory).filter { $0.hasPrefix(prefix) && !$0.contains(".") }
            .map { String($0.dropFirst(prefix.count)) }
    }

    private func path(_ kind: DataKind, _ id: String) -> String { "\(directory)/\(kind.rawValue)-\(id)" }
}
