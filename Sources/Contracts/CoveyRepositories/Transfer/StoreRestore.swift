package import CoveyModel

/// Puts a backup in place of a store's records.
///
/// A store that gets one of its own backups keeps who has access, and which nodes it has: `docs/adr/0081-restores-keep-nodes.md`.
package struct StoreRestore: Sendable {
    /// What stays of the store. It is the mark of an unfinished restore, so that a repeat keeps the same.
    package enum Kept: String, Sendable {
        case nothing = "a restore"
        case access = "a restore of its own backup"
        case accessAndNodes = "a restore of its own cluster's backup"
    }

    /// What this restore keeps.
    package let kept: Kept
    private let filling: StoreFilling

    /// Changes nothing yet.
    ///
    /// - Parameter local: The node that restores it; nil for a new daemon root.
    package init(of backup: BackupSummary, into store: any Store, by local: NodeID?) async throws {
        filling = StoreFilling(store)
        let marks = try await store.get(all: [KeySpace.cluster, KeySpace.filling, KeySpace.moved]).entries
        let lineage = try await store.lineage()
        let isOwn =
            backup.cluster != nil && backup.cluster == marks[0]?.value
            || backup.header.map { (lineage.ancestors + [lineage.incarnation]).contains($0.incarnation) } == true
        if !isOwn || marks[2] != nil {
            kept = .nothing
        } else if let unfinished = marks[1] {
            kept = Kept(rawValue: unfinished.text) ?? .nothing
        } else {
            let nodes = try await store.list(KeySpace.nodes).entries.map { try? NodeRecord.format.decode($0.value).id }
            kept = marks[0] != nil && nodes.contains(local) && !nodes.contains(nil) ? .accessAndNodes : .access
        }
    }

    /// Marks the store as incomplete, and deletes what the backup replaces.
    package func begin() async throws { try await filling.begin(kept.rawValue, keeping: isKept) }

    /// Writes entries of the backup.
    package func write(_ entries: [(key: StoreKey, value: [UInt8])]) async throws {
        try await filling.write(entries.filter { !isKept($0.key) })
    }

    /// Makes a store with the records of an earlier time usable. See ``StoreFilling/publish(_:of:replacing:isOutdated:)``.
    package static func publish(
        _ store: any Store, as incarnation: String, of origin: BackupHeader, replacing replaced: String?,
        ids: IdentifierSource, now: @escaping @Sendable () -> Timestamp
    ) async throws {
        let core = RepositoryCore(store: store, ids: ids, now: now, pause: RepositoryCore.jitter)
        let repositories = Repositories.unchecked(core, over: store)
        try await PendingDeletions(repositories).callOff()
        try await removeAccessToUnknown(core)
        try await repositories.backupStores.remove(outside: repositories.tenants.list())
        try await repositories.secrets.remove(outside: repositories.tenants.list())
        try await StoreFilling(store).publish(incarnation, of: origin, replacing: replaced)
        try await repositories.nodes.raiseEpochs()
    }

    /// A later tenant of the same name must not get the tokens of one that the backup lacks.
    private static func removeAccessToUnknown(_ core: RepositoryCore) async throws {
        for prefix in [KeySpace.access, KeySpace.shares] {
            for entry in try await core.store.list(prefix).entries {
                guard let subject = KeySpace.subject(ofAccess: entry.key) else { continue }
                let removal = Transaction(compares: [.absent(subject)], success: [.delete(entry.key)])
                _ = try await core.settle("removing \(entry.key)") { try await core.store.transact(removal) }
            }
        }
    }

    private func isKept(_ key: StoreKey) -> Bool {
        // A restore does not take back what the webhook has received.
        let isAlert: Bool = key.hasPrefix(KeySpace.alerts)
        return switch kept {
        case .nothing: false
        case .access: isAlert || KeySpace.grantsAccess(key)
        case .accessAndNodes: isAlert || KeySpace.grantsAccess(key) || KeySpace.isOfMembership(key)
        }
    }
}
