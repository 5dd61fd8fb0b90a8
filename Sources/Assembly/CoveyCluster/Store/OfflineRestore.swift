internal import CoveyModel
internal import CoveyNode
internal import CoveyRepositories
internal import CoveySystem
internal import Glibc

/// Restores a root's state from a backup, an etcd snapshot or its own etcd member.
package struct OfflineRestore: Sendable {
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

    private let state: OfflineState
    private var folder: String { state.folder }
    private var faults: FaultPoints { state.faults }

    package init(_ state: OfflineState) { self.state = state }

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

    /// Makes the root's own member the only one of its etcd, and begins a new lineage on it.
    ///
    /// - Parameter snapshot: A snapshot of etcd; nil is what the member itself has stored.
    /// - Throws: ``ErrorCode/conflict`` where other members answer, ``ErrorCode/corrupt`` for a snapshot that was cut
    ///   or changed: nothing was changed then.
    package func recover(from snapshot: String?, replaces: Bool) async throws -> Restored {
        try makeFolder(state.run)
        let lock = try await RootLock(folder)
        defer { lock.release() }
        try refuseWorker()
        guard let identity = try Identity.find(folder) else {
            throw CoveyError(
                .notFound, "there is no root in \(folder)",
                remedy: "specify the daemon's --root, or create one with covey daemon --prepare")
        }
        if let record = try StoreRecord.load(folder) { try record.check(StoreRecord.own) }
        let incarnation = OfflineState.newIncarnation()
        var restored = Restored(store: StoreRecord.own, keys: 0, revision: 0, incarnation: incarnation)
        try await OwnMember.recover(
            folder, run: state.run, identity.instance, state.etcd, from: snapshot, replaces: replaces, faults: faults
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
                try await publish(store, isShared: true, as: incarnation, of: taken.header, replacing: old.incarnation)
            }
            // A recovered etcd renews all its leases, also those of dead nodes.
            try await store.endPresences()
            try faults.reach("recovery.published")
            try StoreRecord(store: StoreRecord.own, incarnation: incarnation).save(folder)
        }
        return restored
    }

    private func restoreLocked(
        _ path: String, _ summary: BackupSummary, into address: String?, replaces: Bool, _ pool: BlockingPool
    ) async throws -> Restored {
        guard let header = summary.header else { throw CoveyError(.internalError, "the backup has no header") }
        let isMember = try ClusterFiles(state: folder).load() != nil
        if !isMember { try takeIdentity(header, summary) }
        if address == nil, replaces { try await setDamagedFileAside() }
        let incarnation = OfflineState.newIncarnation()
        try await state.awaken(address)
        try await withStore(address, folder: folder) { store in
            let restore = try await StoreRestore(of: summary, into: store, by: try Identity.find(folder)?.node)
            if isMember, address != nil, restore.kept != .accessAndNodes { try takeIdentity(header, summary) }
            let isFree = try await StoreFilling(store).isFree()
            guard isFree || replaces else {
                throw CoveyError(
                    .conflict, "\(try StoreRecord.name(of: address)) already contains state",
                    remedy: "back it up, then pass --replace to overwrite it")
            }
            if !isFree { try await state.refuseOthers(store, running: true) }
            let replaced = isFree ? nil : try await store.incarnation()
            try await restore.begin()
            try faults.reach("restore.begun")
            try await fill(restore, from: path, pool)
            try faults.reach("restore.filled")
            try await publish(store, isShared: address != nil, as: incarnation, of: header, replacing: replaced)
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

    private func publish(
        _ store: any Store, isShared: Bool, as incarnation: String, of origin: BackupHeader, replacing replaced: String?
    ) async throws {
        // The backup itself is the copy in the old format.
        try await StoreMigrator(
            store, local: try Identity.find(folder)?.node, isShared: isShared, now: wallClockTime, reach: faults.reach
        ).run { _ in }
        try await StoreRestore.publish(
            store, as: incarnation, of: origin, replacing: replaced, ids: IdentifierSource(time: wallClockTime),
            now: wallClockTime)
    }

    private static func raiseEpochs(in store: any Store) async throws {
        try await Repositories.open(store, ids: IdentifierSource(time: wallClockTime), now: wallClockTime).nodes
            .raiseEpochs()
    }
}

/// A file that stays open as long as somebody reads it.
private final class SharedFile: Sendable {
    private let file: FileDescriptor

    init(_ file: consuming FileDescriptor) { self.file = file }

    var raw: Int32 { file.raw }
}
