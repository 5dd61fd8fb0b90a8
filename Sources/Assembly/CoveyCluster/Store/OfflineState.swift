internal import CoveyModel
internal import CoveyNode
internal import CoveyRepositories
internal import CoveySystem
internal import Glibc
internal import Logging

/// A root's state while its daemon does not run.
package struct OfflineState: Sendable {
    /// What a restore has put in place.
    package struct Restored: Sendable {
        /// Where, without files.
        package var store: String
        /// How many keys.
        package var keys: Int
        /// The revision that the backup was taken at.
        package var revision: Int64
        /// The new lineage.
        package var incarnation: String
    }

    /// What a move has done.
    package struct Moved: Sendable {
        /// Where the state was, without files.
        package var from: String
        /// Where it is, without files.
        package var to: String
        /// The new lineage.
        package var incarnation: String
    }

    private let folder: String
    private let run: String
    private let etcd: OwnEtcdSettings
    private let faults: FaultPoints

    /// The state in a folder, and the folder of what may vanish at a reboot.
    package init(folder: String, run: String, etcd: OwnEtcdSettings = OwnEtcdSettings()) {
        self.folder = folder
        self.run = run
        self.etcd = etcd
        faults = FaultSwitch.points(Logger(label: "covey"))
    }

    // MARK: Restoring

    /// Puts a backup in place of a root's state.
    ///
    /// - Parameters:
    ///   - path: The file. The caller is who reads it: this is no part of the daemon.
    ///   - address: The store; nil is the root's own file.
    ///   - replaces: Whether state that is there may go.
    /// - Throws: ``ErrorCode/corrupt`` and ``ErrorCode/unsupported`` for the file, ``ErrorCode/conflict`` where there
    ///   is state, another root, or a daemon: nothing was changed then.
    package func restore(_ path: String, into address: String?, replaces: Bool) async throws -> Restored {
        if address == StoreRecord.own, try OwnMember.isSnapshot(path) {
            return try await recover(from: path, replaces: replaces)
        }
        let pool = BlockingPool("covey-backup")
        let summary = try await pool.run { try Self.summary(path) }
        try makeFolder(folder)
        let lock = try await RootLock(folder)
        defer { lock.release() }
        try refuseWorker()
        if let record = try StoreRecord.load(folder), !replaces { try record.check(address) }
        return try await restoreLocked(path, summary, into: address, replaces: replaces, pool)
    }

    /// Takes a worker out of a cluster whose voters are all lost, and restores that cluster's backup into its own file.
    ///
    /// - Throws: ``ErrorCode/conflict`` for another cluster's backup, or if a voter answers: nothing was changed then.
    package func restoreOnWorker(_ path: String) async throws -> Restored {
        let pool = BlockingPool("covey-backup")
        let summary = try await pool.run { try Self.summary(path) }
        let lock = try await RootLock(folder)
        defer { lock.release() }
        let files = ClusterFiles(state: folder)
        guard let membership = try files.load(), !membership.isVoter, membership.store == nil else {
            throw CoveyError(
                .invalid, "this host is not a worker of a cluster that runs its own etcd",
                remedy: "specify either a file or --survivor")
        }
        guard summary.isOf(cluster: membership.cluster) else {
            throw CoveyError(
                .conflict, "the backup is not of cluster \(membership.cluster)",
                remedy: "use a file that covey cluster backup has written on one of its nodes")
        }
        try await pool.run { try membership.requireSilentVoters() }
        let restored = try await restoreLocked(path, summary, into: nil, replaces: true, pool)
        // Last, so that an interrupted restore can be repeated.
        try files.remove()
        return restored
    }

    private func restoreLocked(
        _ path: String, _ summary: BackupSummary, into address: String?, replaces: Bool, _ pool: BlockingPool
    ) async throws -> Restored {
        guard let header = summary.header else { throw CoveyError(.internalError, "the backup has no header") }
        let isMember = try ClusterFiles(state: folder).load() != nil
        if !isMember { try takeIdentity(header, summary) }
        if address == nil, replaces { try await setDamagedFileAside() }
        let incarnation = Self.newIncarnation()
        try await awaken(address)
        try await withStore(address, folder: folder) { store in
            let restore = try await StoreRestore(of: summary, into: store, by: try Identity.find(folder)?.node)
            if isMember, address != nil, restore.kept != .accessAndNodes { try takeIdentity(header, summary) }
            let isFree = try await StoreFilling(store).isFree()
            guard isFree || replaces else {
                throw CoveyError(
                    .conflict, "\(try StoreRecord.name(of: address)) already contains state",
                    remedy: "back it up, then pass --replace to overwrite it")
            }
            if !isFree { try await refuseOthers(store, running: true) }
            let replaced = isFree ? nil : try await store.incarnation()
            try await restore.begin()
            try faults.reach("restore.begun")
            try await fill(restore, from: path, pool)
            try faults.reach("restore.filled")
            try await Self.publish(store, as: incarnation, of: header, replacing: replaced)
        }
        try faults.reach("restore.published")
        let name = try StoreRecord.name(of: address)
        try StoreRecord(store: name, incarnation: incarnation).save(folder)
        try MoveRecord.remove(folder)
        return Restored(store: name, keys: summary.count, revision: header.revision, incarnation: incarnation)
    }

    /// A worker has no etcd member, so a restore would start one that the cluster never sees.
    private func refuseWorker() throws {
        guard let membership = try ClusterFiles(state: folder).load(), !membership.isVoter, membership.store == nil
        else { return }
        throw CoveyError(
            .conflict, "this node is a worker, and only a voter can restore the cluster's state",
            remedy: "run the command on a voter: \(membership.voters.joined(separator: ", ")); "
                + "if all are permanently lost: covey cluster restore FILE --survivor")
    }

    /// What other daemons keep in a store is not this root's to take away. Errors: ``ErrorCode/conflict``.
    private func refuseOthers(_ store: any Store, running: Bool) async throws {
        let own = try Identity.find(folder)?.node
        guard let other = try await store.nodes(besides: own, present: running).first else { return }
        if running {
            throw CoveyError(
                .conflict, "the daemon of node \(other) is running and uses this store",
                remedy: "stop the daemons of all its nodes (covey node ls), wait \(Nodes.presence) s, and try again")
        }
        throw CoveyError(
            .conflict, "cannot move the store: node \(other) also uses it",
            remedy: "a shared store can only be backed up: covey system backup")
    }

    /// Reads the whole file and checks it.
    private static func summary(_ path: String) throws -> BackupSummary {
        var summary = BackupSummary()
        let file = try openFile(path, .readOnly)
        while let bytes = try readSome(file.raw), !bytes.isEmpty { try summary.take(bytes) }
        try summary.finish()
        return summary
    }

    private func fill(_ restore: StoreRestore, from path: String, _ pool: BlockingPool) async throws {
        let file = SharedFile(try openFile(path, .readOnly))
        var decoder = BackupDecoder()
        while true {
            let bytes = try await pool.run { try readSome(file.raw) ?? [] }
            if bytes.isEmpty { break }
            try await restore.write(try decoder.take(bytes))
        }
        // What was whole a moment ago may be another file now.
        try decoder.finish()
    }

    /// A new root becomes the backup's; one that is something already must be known to it.
    private func takeIdentity(_ header: BackupHeader, _ summary: BackupSummary) throws {
        if let identity = try Identity.find(folder) {
            guard summary.knows(identity.node) else {
                throw CoveyError(
                    .conflict, "the backup belongs to another root: it does not contain node \(identity.node)",
                    remedy: "restore it into an empty --root")
            }
            return
        }
        guard let node = header.node.flatMap({ NodeID($0) }), let instance = header.instance.flatMap({ InstanceID($0) })
        else { return }
        try Identity(node: node, instance: instance).save(folder)
    }

    /// A damaged file is kept, under another name, and a new one is made.
    private func setDamagedFileAside() async throws {
        do { try await withStore(nil, folder: folder) { _ in } } catch let error as CoveyError
            where error.code == .corrupt
        {
            for ending in ["", "-wal", "-shm"] { try moveAside(OpenStore.file(folder) + ending) }
        }
    }

    // MARK: Moving

    /// Moves the state to another store. Until the root's record names the new store the old one is the truth, and
    /// afterwards the new one; each step can be done again.
    ///
    /// - Parameters:
    ///   - source: Where the daemon was told that the state is.
    ///   - target: Where it is to be; nil is the root's own file.
    /// - Throws: ``ErrorCode/conflict`` where the state is elsewhere, or there is other state at the target.
    package func move(from source: String?, to target: String?) async throws -> Moved {
        try makeFolder(folder)
        let lock = try await RootLock(folder)
        defer { lock.release() }
        guard try ClusterFiles(state: folder).load() == nil else {
            throw CoveyError(
                .conflict, "the state of a cluster cannot be moved", remedy: "back it up: covey cluster backup")
        }
        return try await moveLocked(from: source, to: target)
    }

    /// As ``move(from:to:)``, for a caller that holds the root's lock.
    func moveLocked(from source: String?, to target: String?) async throws -> Moved {
        guard let record = try StoreRecord.load(folder) else {
            throw CoveyError(.notFound, "there is no state in \(folder)", remedy: "specify the daemon's --root")
        }
        var source = source
        if let begun = try MoveRecord.load(folder) {
            // One that was committed is ended first, whatever is asked here.
            if record.incarnation == begun.incarnation {
                let moved = try await end(begun)
                if begun.to == target { return moved }
                source = begun.to
            }
            try MoveRecord.remove(folder)
        }
        let name = try StoreRecord.name(of: target)
        if try record.isSame(target) {
            throw CoveyError(.conflict, "the state is already in \(name)", remedy: "covey daemon --store \(name)")
        }
        if try !record.isSame(source) {
            throw CoveyError(
                .conflict, "the state of this root is stored in \(record.store)",
                remedy: "specify that store and its credential files: --store \(record.store)")
        }
        try await awaken(source)
        try await awaken(target, etcd)
        let move = MoveRecord(from: source, to: target, incarnation: Self.newIncarnation())
        try move.save(folder)
        try faults.reach("move.intended")
        do { try await copy(move, record) } catch {
            // The old store is the truth; what was begun at the target is thrown away by the next move.
            try MoveRecord.remove(folder)
            throw error
        }
        try StoreRecord(store: name, incarnation: move.incarnation).save(folder)
        try faults.reach("move.committed")
        return try await end(move)
    }

    private func copy(_ move: MoveRecord, _ record: StoreRecord) async throws {
        try await withStore(move.from, folder: folder) { old in
            try await old.checkUsable()
            let lineage = try await old.lineage()
            try record.check(lineage)
            // A cluster that is formed from restored records takes their nodes along.
            let isForming = try ClusterFiles(state: folder).load()?.phase == .forming
            if !isForming { try await refuseOthers(old, running: false) }
            try await withStore(move.to, folder: folder) { new in
                let filling = StoreFilling(new)
                // Filled by a move that was ended before it was committed.
                let isOurs = try await new.lineage().ancestors.contains(lineage.incarnation)
                guard try await filling.isFree() || isOurs else {
                    throw CoveyError(
                        .conflict, "\(try StoreRecord.name(of: move.to)) already contains other state",
                        remedy: "use a separate prefix: etcd://HOST:PORT/PREFIX")
                }
                let snapshot = try await StoreSnapshot(of: old)
                try await filling.begin("a move from \(try StoreRecord.name(of: move.from))")
                try faults.reach("move.begun")
                try await snapshot.pages { entries in
                    try await filling.write(entries.map { ($0.key, $0.value) })
                }
                try faults.reach("move.filled")
                let copied = try await StoreSnapshot(of: new).digest()
                guard try await snapshot.digest() == copied else {
                    throw CoveyError(.internalError, "verification failed: the new store differs from the old one")
                }
                try await filling.publish(move.incarnation, of: snapshot.header, isOutdated: false)
            }
        }
        try faults.reach("move.published")
    }

    /// Says in the old store where the state went.
    private func end(_ move: MoveRecord) async throws -> Moved {
        let name = try StoreRecord.name(of: move.to)
        try await withStore(move.from, folder: folder) { try await StoreFilling($0).leave(for: name) }
        try faults.reach("move.left")
        try MoveRecord.remove(folder)
        return Moved(from: try StoreRecord.name(of: move.from), to: name, incarnation: move.incarnation)
    }

    /// Makes the root's own member the only one of its etcd, and begins a new lineage on it.
    ///
    /// - Parameter snapshot: A snapshot of etcd; nil is what the member itself has stored.
    /// - Throws: ``ErrorCode/conflict`` where other members answer, ``ErrorCode/corrupt`` for a snapshot that was cut
    ///   or changed: nothing was changed then.
    package func recover(from snapshot: String?, replaces: Bool) async throws -> Restored {
        try makeFolder(run)
        let lock = try await RootLock(folder)
        defer { lock.release() }
        try refuseWorker()
        guard let identity = try Identity.find(folder) else {
            throw CoveyError(
                .notFound, "there is no root in \(folder)",
                remedy: "specify the daemon's --root, or create one with covey daemon --prepare")
        }
        if let record = try StoreRecord.load(folder) { try record.check(StoreRecord.own) }
        let incarnation = Self.newIncarnation()
        var restored = Restored(store: StoreRecord.own, keys: 0, revision: 0, incarnation: incarnation)
        try await OwnMember.recover(
            folder, run: run, identity.instance, etcd, from: snapshot, replaces: replaces, faults: faults
        ) { store in
            let old = try await store.lineage()
            let taken = try await StoreSnapshot(of: store)
            try await taken.pages { restored.keys += $0.count }
            restored.revision = taken.header.revision
            if snapshot == nil {
                try await StoreFilling(store).publish(
                    incarnation, of: taken.header, replacing: old.incarnation, isOutdated: false)
                try await Self.raiseEpochs(in: store)
            } else {
                try await Self.publish(store, as: incarnation, of: taken.header, replacing: old.incarnation)
            }
            // A recovered etcd renews all its leases, also those of dead nodes.
            try await store.endPresences()
            try faults.reach("recovery.published")
            try StoreRecord(store: StoreRecord.own, incarnation: incarnation).save(folder)
        }
        return restored
    }

    /// Starts the root's own member of etcd, where the state is or goes there.
    private func awaken(_ address: String?, _ settings: OwnEtcdSettings = OwnEtcdSettings()) async throws {
        guard address == StoreRecord.own else { return }
        guard let identity = try Identity.find(folder) else {
            throw CoveyError(.notFound, "there is no root in \(folder)", remedy: "specify the daemon's --root")
        }
        try makeFolder(run)
        try await OwnMember.ensure(folder, run: run, identity.instance, settings)
        let clock = ContinuousClock()
        let end = clock.now + .seconds(60)
        while true {
            do { return try await withStore(address, folder: folder) { _ in } } catch let error as CoveyError
                where error.code == .unavailable && clock.now < end
            {
                try await clock.sleep(for: .milliseconds(200))
            }
        }
    }

    private static func publish(
        _ store: any Store, as incarnation: String, of origin: BackupHeader, replacing replaced: String?
    ) async throws {
        try await StoreRestore.publish(
            store, as: incarnation, of: origin, replacing: replaced, ids: IdentifierSource(time: wallClockTime),
            now: wallClockTime)
    }

    private static func raiseEpochs(in store: any Store) async throws {
        try await Repositories.open(store, ids: IdentifierSource(time: wallClockTime), now: wallClockTime).nodes
            .raiseEpochs()
    }

    private static func newIncarnation() -> String {
        (0..<2).map { _ in String(UInt64.random(in: .min ... .max), radix: 16) }.joined()
    }
}

/// A file that stays open as long as somebody reads it.
private final class SharedFile: Sendable {
    private let file: FileDescriptor

    init(_ file: consuming FileDescriptor) { self.file = file }

    var raw: Int32 { file.raw }
}
