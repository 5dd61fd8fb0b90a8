internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc
internal import Synchronization

/// Gives the files of data that is about to be removed or replaced a second name. All methods block, and are idempotent.
final class Trash: Sendable {
    /// Begins the name of an entry that is being made.
    static let staging = ".new-"

    /// Yields after each new entry.
    let additions = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    /// Yields when an entry or quarantined data may have come or gone.
    let changes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    let policy: TrashPolicy
    private let layout: NodeLayout
    private let volumes: any VolumeLibrary
    private let clock: NodeClock
    private let diskLeft: (@Sendable () throws -> ByteCount)?
    /// The entries by their paths. Its lock makes an admission and its entry one step.
    private let known = Mutex<[String: TrashEntry]>([:])

    init(_ host: MachineHost) {
        layout = host.layout
        volumes = host.volumes
        clock = host.clock
        diskLeft = host.diskLeft
        policy = TrashPolicy(time: host.settings.trashTime, limit: host.settings.trashLimit)
    }

    var isOn: Bool { policy.time > .zero }

    /// Volumes have their own, since they may be on another file system.
    private var volumeDirectory: String { "\(parentFolder(volumes.place(VolumeID(high: 0, low: 0))))/.trash" }

    /// The directories of all entries, also of half-made ones.
    func paths() throws -> [String] {
        try Set([layout.trash, volumeDirectory]).sorted().filter(fileExists).flatMap { directory in
            try listFolder(directory).map { "\(directory)/\($0)" }
        }
    }

    /// The entries that are due, and whether any other can still expire.
    func evictions() throws -> (due: [(entry: TrashEntry, cause: TrashPolicy.Cause)], hasMore: Bool) {
        try known.withLock { known in
            let items = try refresh(&known)
            let due = policy.evictions(among: items, free: try space(), at: clock.now())
            return (due.compactMap { item, cause in known[item.path].map { ($0, cause) } }, items.count > due.count)
        }
    }

    /// Why it could not keep all of some data; nil if it could, or is off.
    ///
    /// - Parameter written: The space that will be taken meanwhile.
    func obstacle(to candidates: [TrashCandidate], sparesVolumes: Bool = false, written: ByteCount = ByteCount(0))
        throws -> String?
    {
        guard isOn else { return nil }
        return try known.withLock { try obstacle(to: candidates, &$0, sparesVolumes: sparesVolumes, written: written) }
    }

    /// Returns why it cannot keep the data; nil if that has an entry now.
    func add(_ candidate: TrashCandidate, sparesVolumes: Bool) throws -> String? {
        try known.withLock { known in
            if fileExists(candidate.path) { return nil }
            if let obstacle = try obstacle(to: [candidate], &known, sparesVolumes: sparesVolumes, written: ByteCount(0))
            {
                return obstacle
            }
            return try link(candidate) ? nil : policy.explain(.space)
        }
    }

    func candidate(rootDiskOf id: MachineID, _ record: TrashEntry.Record) throws -> TrashCandidate? {
        try TrashCandidate(
            .vm, id, links: files(in: layout.folder(id), prefix: "root"), record: record, in: layout.trash)
    }

    func candidate(volume id: VolumeID, _ record: TrashEntry.Record) throws -> TrashCandidate? {
        let place = volumes.place(id)
        let isFile = try fileExists(place) && FileFacts(place).kind == .file
        guard let file = isFile ? place : try files(in: place, prefix: "").first?.path else { return nil }
        return try candidate(volume: id, file: file, record)
    }

    func candidate(snapshot id: TemplateID, _ record: TrashEntry.Record) throws -> TrashCandidate? {
        try TrashCandidate(
            .snapshot, id.retyped(), links: files(in: layout.snapshots, prefix: "\(id)"), record: record,
            in: layout.trash)
    }

    /// One for each disk of a copy, unless its file lives on under another name.
    func candidates(_ copy: StoredCopy, _ record: TrashEntry.Record) throws -> [TrashCandidate] {
        guard try copy.settle() != nil, let manifest = try copy.complete() else { return [] }
        return try manifest.files.map(\.name).compactMap { name in
            let path = "\(copy.path)/\(name)"
            guard try !FileIdentity(path).isShared else { return nil }
            var record = record
            if let id = CopyName.volumeID(in: name) {
                record.note = record.note.note(ofVolume: id)
                return try candidate(volume: id, file: path, record)
            }
            guard name == CopyName.root else { return nil }
            record.imageDigest = manifest.header.imageDigest
            return try TrashCandidate(
                .vm, manifest.header.machine, links: [(path, TrashEntry.replicaRoot)], record: record, in: layout.trash)
        }
    }

    private func candidate(volume id: VolumeID, file: String, _ record: TrashEntry.Record) throws -> TrashCandidate? {
        try TrashCandidate(
            .volume, id.retyped(), links: [(file, TrashEntry.volumeName)], record: record, in: volumeDirectory)
    }

    private func obstacle(
        to candidates: [TrashCandidate], _ known: inout [String: TrashEntry], sparesVolumes: Bool, written: ByteCount
    ) throws -> String? {
        let items = try refresh(&known)
        return policy.obstacle(
            to: candidates.filter { known[$0.path] == nil }.map(\.item), beside: items, sparesVolumes: sparesVolumes,
            free: try space(less: written), at: clock.now())
    }

    /// - Parameter written: What new volumes will take.
    private func space(less written: ByteCount = ByteCount(0)) throws -> TrashPolicy.Space? {
        guard let diskLeft else { return nil }
        func rest(of free: ByteCount) -> ByteCount { ByteCount(max(0, free.bytes - written.bytes)) }
        // The dot follows a directory that is a link.
        let ofVolumes: String = "\(parentFolder(volumeDirectory))/."
        let ofOthers: String = "\(parentFolder(layout.trash))/."
        guard fileExists(ofVolumes), try FileIdentity(ofVolumes).device != FileIdentity(ofOthers).device else {
            return .shared(rest(of: try diskLeft()))
        }
        return .apart(volumes: rest(of: try freeSpace(in: ofVolumes)), others: try freeSpace(in: ofOthers))
    }

    /// Reads only the entries that are new. Returns those that can expire.
    private func refresh(_ known: inout [String: TrashEntry]) throws -> [TrashPolicy.Item] {
        let entries = try paths().compactMap { known[$0] ?? TrashEntry(at: $0) }.filter { $0.record != nil }
        known = Dictionary(uniqueKeysWithValues: entries.map { ($0.path, $0) })
        return entries.compactMap(\.item)
    }

    /// The files whose names in a directory have a prefix, and those in such directories.
    private func files(in directory: String, prefix: String) throws -> [TrashCandidate.Link] {
        guard fileExists(directory) else { return [] }
        return try listFolder(directory).filter { $0.hasPrefix(prefix) }.flatMap { name -> [TrashCandidate.Link] in
            let path = "\(directory)/\(name)"
            guard try FileFacts(path).kind == .folder else { return [(path, name)] }
            return try listFiles(in: path).map { ("\(path)/\($0)", "\(name)/\($0)") }
        }
    }

    /// Returns false on a full disk.
    private func link(_ candidate: TrashCandidate) throws -> Bool {
        let directory = parentFolder(candidate.path)
        let staged = "\(directory)/\(Self.staging)\(candidate.path.dropFirst(directory.count + 1))"
        do {
            try removeTree(staged)
            for link in candidate.links {
                let target = "\(staged)/\(link.name)"
                try makeFolder(parentFolder(target))
                try check("link", target) { Glibc.link(link.path, target) }
            }
            try writeFileAtomically(
                "\(staged)/\(TrashEntry.recordName)", Array(try JSONEncoder().encode(candidate.record)))
            try check("rename", candidate.path) { rename(staged, candidate.path) }
            try syncFolder(directory)
        } catch let error as SystemError where error.isErrno(ENOSPC) || error.isErrno(EDQUOT) {
            try removeTree(staged)
            return false
        }
        additions.continuation.yield()
        changes.continuation.yield()
        return true
    }
}
