internal import CoveyModel
internal import CoveyNode
internal import CoveyRepositories
internal import CoveySystem

/// Moves a root's state between stores.
package struct OfflineMove: Sendable {
    /// What a move has done.
    package struct Moved: Sendable {
        /// Where the state was, without files.
        package var from: String
        /// Where it is, without files.
        package var to: String
        /// The new lineage.
        package var incarnation: String
    }

    private let state: OfflineState
    private var folder: String { state.folder }
    private var faults: FaultPoints { state.faults }

    package init(_ state: OfflineState) { self.state = state }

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
        try await state.awaken(source)
        try await state.awaken(target, state.etcd)
        let move = MoveRecord(from: source, to: target, incarnation: OfflineState.newIncarnation())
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
            if !isForming { try await state.refuseOthers(old, running: false) }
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
}
