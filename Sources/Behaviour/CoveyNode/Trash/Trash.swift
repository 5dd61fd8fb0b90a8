internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc
internal import Logging

/// Gives the files of data that is about to be removed or replaced a second name. All methods block, and are idempotent.
struct Trash: Sendable {
    private typealias Link = (path: String, name: String)

    /// Begins the name of an entry that is being made.
    static let staging = ".new-"

    /// Yields after each new entry.
    let additions = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    private let node: NodeID
    private let layout: NodeLayout
    private let volumes: any VolumeLibrary
    private let notes: DataNotes
    private let clock: NodeClock
    private let logger: Logger
    private let isOn: Bool

    init(_ host: MachineHost, notes: DataNotes) {
        node = host.node
        layout = host.layout
        volumes = host.volumes
        self.notes = notes
        clock = host.clock
        logger = host.logger
        isOn = host.settings.trashTime > .zero
    }

    /// Volumes have their own, since they may be on another file system.
    private var volumeDirectory: String { "\(parentFolder(volumes.place(VolumeID(high: 0, low: 0))))/.trash" }

    /// The directories of all entries, also of half-made ones.
    func paths() throws -> [String] {
        try Set([layout.trash, volumeDirectory]).sorted().filter(fileExists).flatMap { directory in
            try listFolder(directory).map { "\(directory)/\($0)" }
        }
    }

    /// Each `add` returns the new entry's directory; nil if there is none.
    @discardableResult
    func addRootDisk(of id: MachineID, _ machine: VirtualMachine?, because reason: String) throws -> String? {
        var note = notes.read(.vm, "\(id)")
        if let machine { note.describe(machine, on: node) }
        let links = try files(in: layout.folder(id), prefix: "root")
        return try add(links, .vm, id, record(reason, note), in: layout.trash)
    }

    @discardableResult
    func add(volume id: VolumeID, of machine: VirtualMachine?, because reason: String) throws -> String? {
        var note = notes.read(.volume, "\(id)")
        note.name = note.name ?? machine?.spec.volumes.first { $0.volumeID == id }?.volume
        note.tenant = note.tenant ?? machine?.metadata.tenant
        let place = volumes.place(id)
        let isFile = try fileExists(place) && FileFacts(place).kind == .file
        let paths = isFile ? [place] : try files(in: place, prefix: "").map(\.path)
        let links = paths.prefix(1).map { ($0, TrashEntry.volumeName) }
        return try add(links, .volume, id.retyped(), record(reason, note), in: volumeDirectory)
    }

    func add(snapshot id: TemplateID, because reason: String) throws {
        let links = try files(in: layout.snapshots, prefix: "\(id)")
        try add(links, .snapshot, id.retyped(), record(reason, notes.read(.snapshot, "\(id)")), in: layout.trash)
    }

    /// Each disk of a copy becomes an entry, unless its file lives on under another name.
    func add(_ copy: StoredCopy, _ note: DataNote, because reason: String) throws {
        guard try copy.settle() != nil, let manifest = try copy.complete() else { return }
        for name in manifest.files.map(\.name) {
            let path = "\(copy.path)/\(name)"
            guard try !FileIdentity(path).isShared else { continue }
            if name == CopyName.root {
                var entry = record(reason, note)
                entry.imageDigest = manifest.header.imageDigest
                try add([(path, TrashEntry.replicaRoot)], .vm, manifest.header.machine, entry, in: layout.trash)
            } else if let id = CopyName.volumeID(in: name) {
                let entry = record(reason, note.note(ofVolume: id))
                try add([(path, TrashEntry.volumeName)], .volume, id.retyped(), entry, in: layout.trash)
            }
        }
    }

    private func record(_ reason: String, _ note: DataNote) -> TrashEntry.Record {
        TrashEntry.Record(reason: reason, at: clock.now(), note: note)
    }

    /// The files whose names in a directory have a prefix, and those in such directories.
    private func files(in directory: String, prefix: String) throws -> [Link] {
        guard fileExists(directory) else { return [] }
        return try listFolder(directory).filter { $0.hasPrefix(prefix) }.flatMap { name -> [Link] in
            let path = "\(directory)/\(name)"
            guard try FileFacts(path).kind == .folder else { return [(path, name)] }
            return try listFiles(in: path).map { ("\(path)/\($0)", "\(name)/\($0)") }
        }
    }

    /// On a full disk nothing is kept: the entry would be evicted at once.
    @discardableResult
    private func add(
        _ links: [Link], _ kind: DataKind, _ id: MachineID, _ record: TrashEntry.Record, in directory: String
    )
        throws -> String?
    {
        guard isOn, !links.isEmpty else { return nil }
        // The same files get the same name, so that a repeat finds them.
        let number = try links.reduce(UInt64(0)) { try $0 &+ FileIdentity($1.path).inode }
        let name = "\(kind.rawValue)_\(id)_\(number)"
        let entry = "\(directory)/\(name)"
        let staged = "\(directory)/\(Self.staging)\(name)"
        if fileExists(entry) { return entry }
        do {
            try removeTree(staged)
            for link in links {
                let target = "\(staged)/\(link.name)"
                try makeFolder(parentFolder(target))
                try check("link", target) { Glibc.link(link.path, target) }
            }
            try writeFileAtomically("\(staged)/\(TrashEntry.recordName)", Array(try JSONEncoder().encode(record)))
            try check("rename", entry) { rename(staged, entry) }
            try syncFolder(directory)
        } catch let error as SystemError where error.isErrno(ENOSPC) || error.isErrno(EDQUOT) {
            logger.warning("no space to keep data in the trash", metadata: ["id": "\(id)"])
            try removeTree(staged)
            return nil
        }
        additions.continuation.yield()
        return entry
    }
}
