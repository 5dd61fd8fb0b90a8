internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// This node's replicas of other nodes' volumes, outside the copy of a VM. Each is a ``StoredCopy`` with one file.
///
/// A VM that gives a volume up leaves the file in its own copy. It is linked here before that changes or is used.
final class VolumeCopies: Sendable {
    struct Key: Hashable, Sendable {
        let volume: VolumeID
        /// See ``VolumeReplica/source``.
        let source: String

        var name: String { "\(volume)_\(source)" }

        /// Nil if the source cannot be part of a file's name.
        init?(_ volume: VolumeID, source: String) {
            guard !source.isEmpty, source.allSatisfy({ $0.isHexDigit || $0 == "-" }) else { return nil }
            self.volume = volume
            self.source = source
        }

        /// The key that a header names; nil if it is that of another copy.
        init?(_ header: CopyHeader) {
            guard header.id.hasPrefix(CopyName.volumes) else { return nil }
            self.init(header.machine.retyped(), source: String(header.id.dropFirst(CopyName.volumes.count)))
        }

        var header: CopyHeader {
            CopyHeader(machine: volume.retyped(), id: CopyName.volumes + source, base: nil, imageDigest: "")
        }
    }

    let records: Volumes
    private let node: NodeContext
    /// The turns of the VMs' copies. They are taken before those of this class.
    private let machineTurns: Turns<MachineID>
    private let turns = Turns<Key>()

    init(_ node: NodeContext, records: Volumes, machineTurns: Turns<MachineID>) {
        self.node = node
        self.records = records
        self.machineTurns = machineTurns
    }

    func list() async throws -> [Key] {
        let directory = node.layout.volumeCopies
        return try await node.pool.run { fileExists(directory) ? try listStems(directory) : [] }.sorted().compactMap {
            let parts = $0.split(separator: "_").map(String.init)
            return parts.count == 2 ? VolumeID(parts[0]).flatMap { Key($0, source: parts[1]) } : nil
        }
    }

    func isInUse(_ key: Key) -> Bool { turns.isTaken(key) }

    /// Runs `body` while nothing else uses a copy.
    func with<T: Sendable>(_ key: Key, _ body: (StoredCopy) async throws -> T) async throws -> T {
        try await turns.run(key) { try await body(StoredCopy(path: "\(node.layout.volumeCopies)/\(key.name)")) }
    }

    /// The replica that a volume's record says is here.
    func key(of volume: Volume) -> Key? {
        guard let replica = volume.status.replication?.replica, replica.node == node.id else { return nil }
        return Key(volume.metadata.id, source: replica.source)
    }

    /// Links the volumes of a VM's copy whose records name it as their replica. The caller has the copy's turn.
    func keepNamed(in copy: StoredCopy, of machine: MachineID) async throws {
        let files = try await node.pool.run { try copy.settle() == nil ? [] : try copy.complete()?.files ?? [] }
        for file in files {
            guard let id = CopyName.volumeID(in: file.name),
                let volume = try await ifFound({ try await records.get(id) }),
                let key = key(of: volume), key.source == "\(machine)"
            else { continue }
            let source = "\(copy.path)/\(file.name)"
            try await with(key) { kept in
                try await node.pool.run {
                    let present = try kept.settle() == nil ? nil : try FileIdentity("\(kept.path)/\(file.name)").inode
                    guard try present != FileIdentity(source).inode else { return }
                    try kept.commit(key.header, linking: [(file.name, source)])
                }
                try await describe(key, volume)
            }
        }
    }

    /// Notes whose copy it is, for when the record is gone.
    func describe(_ key: Key, _ volume: Volume) async throws {
        try await node.pool.run { [node] in
            try node.notes.update(.replica, key.name) { note in
                note.name(after: volume.metadata)
                note.format = volume.spec.format
                note.owner = volume.status.node
            }
        }
    }

    /// The file of a volume's replica, which stays while the record names it; nil if it is missing or damaged.
    ///
    /// - Parameter held: A VM whose copy's turn the caller has.
    func file(of volume: Volume, holding held: MachineID? = nil) async throws -> String? {
        guard let key = key(of: volume) else { return nil }
        if let machine = MachineID(key.source), machine != held {
            try await machineTurns.run(machine) {
                try await keepNamed(in: StoredCopy(path: "\(node.layout.copies)/\(machine)"), of: machine)
            }
        }
        return try await with(key) { copy in
            try await node.pool.run { try copy.settle() == nil ? nil : "\(copy.path)/\(CopyName.volume(key.volume))" }
        }
    }

    /// Makes the copy of a VM that has inherited its replica, unless it has one or a volume's replica is missing.
    func assemble(_ copy: StoredCopy, of machine: MachineID, as id: String, from volumes: [VolumeID]) async throws {
        guard try await node.pool.run({ try copy.settle() == nil && !fileExists(copy.path) }) else { return }
        var files: [(name: String, path: String)] = []
        for id in volumes {
            guard let volume = try await ifFound({ try await records.get(id) }),
                let path = try await file(of: volume, holding: machine)
            else { return }
            files.append((CopyName.volume(id), path))
        }
        let header = CopyHeader(machine: machine, id: id, base: nil, imageDigest: "")
        try await node.pool.run { [files] in try copy.commit(header, linking: files) }
    }

    /// The same for a VM whose record has such a replica on this node.
    func assemble(_ copy: StoredCopy, of machine: VirtualMachine) async throws {
        guard let replica = machine.replica, replica.inherited, replica.node == node.id, let id = replica.copy else {
            return
        }
        try await assemble(copy, of: machine.metadata.id, as: id, from: replica.volumes)
    }
}
