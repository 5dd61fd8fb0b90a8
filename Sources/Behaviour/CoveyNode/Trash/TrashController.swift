internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Glibc
internal import Logging
internal import Synchronization

/// Lists, expires, purges and restores the entries of the ``Trash``.
final class TrashController: Sendable {
    /// How often the free space is read while there are entries.
    private static let interval = Duration.seconds(5)
    /// How long the restore of a stack's volume keeps its other entries from being pushed out by what it replaces.
    private static let holdTime: Duration = .seconds(600)

    private let recovery: DataRecovery
    /// Nothing may be removed while it is restored.
    private let turns = Turns<String>()
    /// The entries that are gone, and may have been the last to need the files of a deleted image.
    private let departed: Mutex<[TrashEntry]> = Mutex([])
    /// The uptimes until which entries are held, by their paths.
    private let holds: Mutex<[String: Duration]> = Mutex([:])
    private var node: NodeContext { recovery.inventory.node }

    init(_ recovery: DataRecovery) { self.recovery = recovery }

    /// Settles the entries and the restores that an earlier daemon did not finish. It precedes all other work.
    func open() async throws {
        for path in try await paths() where path.hasPrefix("\(parentFolder(path))/\(Trash.staging)") {
            try await node.gate.discard(.directory(path), because: .incomplete)
        }
        try await node.overOutages { try await recovery.settleInterrupted() }
    }

    /// Evicts entries until it is cancelled.
    func run() async throws {
        let additions = node.gate.trash.additions
        additions.continuation.yield()
        for await _ in additions.stream {
            var hasMore = true
            repeat {
                do { hasMore = try await evict() } catch {
                    try Task.checkCancellation()
                    node.logger.warning("cannot empty the trash", metadata: ["error": "\(error)"])
                }
                if hasMore { try await node.clock.sleep(Self.interval) }
            } while hasMore
        }
    }

    func list() async throws -> [Leak] {
        try await node.trashEntries().map { entry in
            var leak = Leak(
                id: entry.id, kind: entry.kind.rawValue, name: entry.path,
                reason: entry.record?.reason ?? "its description cannot be read")
            leak.resource = entry.record?.note.name.map { "\(entry.kind.rawValue) \($0)" }
            leak.tenant = entry.record?.note.tenant
            leak.modifiedAt = entry.record?.at
            leak.expiresAt = entry.record?.at.advanced(by: node.settings.trashTime)
            leak.size = entry.size
            leak.stack = entry.stack
            leak.redundant = entry.record?.redundant == true
            return leak
        }
    }

    /// Errors: ``ErrorCode/notFound``.
    func purge(_ id: String) async throws {
        try await with(id) { entry in
            try await node.gate.discard(.directory(entry.path), because: .requested)
            departed.withLock { $0.append(entry) }
        }
        do { try await releaseDeparted() } catch {
            node.gate.trash.additions.continuation.yield()
            throw error
        }
    }

    /// See ``NodeAgent/recover(_:as:in:)``.
    func restore(_ id: String, as name: String?, in tenant: Tenant?) async throws -> ResourceReference {
        try await with(id) { entry in
            try await requireTenant(tenant ?? entry.record?.note.tenant.map { try Tenant($0) })
            let restored = try await restore(entry, as: name, in: tenant)
            try await node.gate.discard(.directory(entry.path), because: .installed)
            // A volume that is to replace another returns under a spare name.
            if restored.name != entry.record?.note.name { try await holdVolumes(beside: entry) }
            return restored
        }
    }

    /// A stack's volumes are restored one after the other, each from its newest entry.
    private func holdVolumes(beside restored: TrashEntry) async throws {
        guard restored.kind == .volume, let stack = restored.stack else { return }
        let note: DataNote? = restored.record?.note
        var newest: [String?: String] = [:]
        for entry in try await node.trashEntries()
        where entry.kind == .volume && entry.stack == stack && entry.record?.note.tenant == note?.tenant {
            newest[entry.record?.note.name] = entry.path
        }
        newest[note?.name] = nil
        let now: Duration = node.clock.uptime()
        holds.withLock { [newest] holds in
            holds = holds.filter { $0.value > now }
            for path in newest.values { holds[path] = now + Self.holdTime }
        }
    }

    private func isHeld(_ entry: TrashEntry) -> Bool {
        holds.withLock { $0[entry.path] }.map { $0 > node.clock.uptime() } == true
    }

    private func paths() async throws -> [String] { try await node.pool.run { [node] in try node.gate.trash.paths() } }

    private func with<T: Sendable>(_ id: String, _ body: (TrashEntry) async throws -> T) async throws -> T {
        try await turns.run(id) {
            guard let entry = try await node.trashEntries().first(where: { $0.id == id }) else {
                throw CoveyError.notFound("trash entry", id, remedy: "list them: covey trash ls")
            }
            return try await body(entry)
        }
    }

    /// Returns whether entries are left that can expire.
    private func evict() async throws -> Bool {
        let trash = node.gate.trash
        let (due, hasMore) = try await node.pool.run { try trash.evictions() }
        var isBusy = false
        for (entry, cause) in due {
            guard !turns.isTaken(entry.id), cause == .time || !isHeld(entry) else {
                isBusy = true
                continue
            }
            try await turns.run(entry.id) {
                guard fileExists(entry.path) else { return }
                if cause == .time {
                    try await node.gate.discard(.directory(entry.path), because: .evicted)
                } else {
                    try await node.gate.evict(entry, because: trash.policy.explain(cause))
                }
                departed.withLock { $0.append(entry) }
            }
        }
        try await releaseDeparted()
        try await node.gate.intake.losses.storeDelayed()
        return hasMore || isBusy
    }

    /// Frees the layers and images that only departed entries needed. After a failure, the next call repeats it.
    private func releaseDeparted() async throws {
        let entries: [TrashEntry] = departed.withLock { $0 }
        guard !entries.isEmpty else { return }
        try await recovery.layers.collect()
        for entry in entries { try await recovery.inventory.release(imageOf: entry) }
        let released: Set<String> = Set(entries.map(\.path))
        departed.withLock { $0.removeAll { released.contains($0.path) } }
    }

    /// A resource would create its tenant again, without the quota that this had.
    private func requireTenant(_ tenant: Tenant?) async throws {
        let tenants = recovery.inventory.repositories.tenants
        guard let tenant, tenant != .standard,
            try await ifFound({ try await tenants.get(tenant, withUsage: false) }) == nil
        else { return }
        throw CoveyError.notFound(
            "tenant", "\(tenant)", remedy: "create it with covey tenant create, or choose another with --into")
    }

    private func restore(_ entry: TrashEntry, as name: String?, in tenant: Tenant?) async throws -> ResourceReference {
        var path = entry.path
        if entry.kind == .volume { path += "/\(TrashEntry.volumeName)" }
        let data = NodeInventory.Quarantined(
            entry: NodeInventory.Entry(kind: entry.kind, id: "\(entry.subject)", path: path, suffix: ".trash"),
            reason: "", note: entry.record?.note ?? DataNote())
        if entry.kind == .snapshot { return try await restoreSnapshot(entry, data, as: name, in: tenant) }
        try await separate(entry)
        let raw = "\(entry.path)/\(TrashEntry.replicaRoot)"
        if let digest = entry.record?.imageDigest, fileExists(raw) {
            try await recovery.disks.install(raw, at: "\(entry.path)/root", imageDigest: digest)
            try await node.pool.run { try removeFile(raw) }
        }
        return try await recovery.recover(data, as: name, in: tenant)
    }

    /// Copies the files that are still in use elsewhere, as after a revert that failed.
    private func separate(_ entry: TrashEntry) async throws {
        for name in try await node.pool.run({ try listFiles(in: entry.path) }) {
            let path = "\(entry.path)/\(name)"
            guard try await node.pool.run({ try FileIdentity(path).isShared }) else { continue }
            try await recovery.inventory.volumes.duplicate(path, to: "\(entry.path)/copy")
            _ = try await node.pool.run { try check("rename", path) { rename("\(entry.path)/copy", path) } }
        }
    }

    /// A snapshot keeps its id, so its files return to their place first.
    private func restoreSnapshot(
        _ entry: TrashEntry, _ data: NodeInventory.Quarantined, as name: String?, in tenant: Tenant?
    ) async throws -> ResourceReference {
        let id: TemplateID = entry.subject.retyped()
        let layout = node.layout
        if let other = try await ifFound({ try await recovery.inventory.repositories.snapshots.get(id.snapshot) }) {
            throw CoveyError(
                .conflict, "it is a copy of snapshot \(other.metadata.name), which exists", remedy: "use that one")
        }
        try await recovery.layers.withChainsLocked {
            try await node.pool.run {
                for file in try listFiles(in: entry.path) where file != TrashEntry.recordName {
                    let target = "\(layout.snapshots)/\(file)"
                    try makeFolder(parentFolder(target))
                    try removeFile(target)
                    try check("link", target) { link("\(entry.path)/\(file)", target) }
                }
                try syncFolders(below: layout.snapshots)
            }
        }
        do { return try await recovery.recover(data, as: name, in: tenant) } catch let error as CoveyError
            where !error.isOutage
        {
            try await node.gate.discard(.snapshot(id), because: .incomplete)
            throw error
        }
    }
}

extension NodeContext {
    /// The complete entries of the trash, the oldest first.
    func trashEntries() async throws -> [TrashEntry] {
        let entries = try await pool.run { [gate] in try gate.trash.paths().compactMap { TrashEntry(at: $0) } }
        return entries.sorted {
            ($0.record?.at.milliseconds ?? 0, $0.path) < ($1.record?.at.milliseconds ?? 0, $1.path)
        }
    }
}
