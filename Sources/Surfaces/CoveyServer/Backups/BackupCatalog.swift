internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage

/// Finds the complete backups that a caller may see in a tenant's stores.
///
/// Several tenants may be given the same repository. A backup of another tenant is visible only to a caller who has the
/// call's permission in that one too, as an administrator on a new host does.
struct BackupCatalog: Sendable {
    struct Found: Sendable {
        var stored: StoredBackup
        var access: BackupAccess
    }

    private static let shortestReference = 4

    let context: ServiceContext
    let tenant: Tenant
    let gateway: any BackupGateway

    /// - Parameter node: Empty is this one. Errors: ``OnOtherNode``.
    init(_ context: ServiceContext, tenant: String, node: String = "") async throws {
        self.context = context
        self.tenant = try Tenant(named: tenant)
        let id =
            node.isEmpty ? context.settings.node : try await context.repositories.nodes.get(named: node).metadata.id
        gateway = try await context.gateway.backups(on: id)
    }

    /// The backups of a store, or of all (empty), and why some may be missing. Errors: if no store can be read.
    func list(in name: String) async throws -> (found: [Found], errors: [CoveyError]) {
        let stores = try await context.repositories.backupStores.select(name, in: tenant)
        var found: [Found] = []
        var errors: [CoveyError] = []
        var gaps: [CoveyError] = []
        for store in stores {
            do {
                let access = try await context.repositories.backupStores.access(to: store)
                let listing = try await gateway.engine.list(access)
                found += listing.backups.filter { $0.isComplete && isVisible($0.backup) }
                    .map { Found(stored: $0, access: access) }
                if let gap = listing.gap { gaps.append(gap) }
            } catch let error as CoveyError { errors.append(error) }
        }
        if errors.count == stores.count, let first = errors.first { throw first }
        return (found.sorted { $0.stored.backup.takenAt < $1.stored.backup.takenAt }, errors + gaps)
    }

    /// A backup by its id, or the start or end of that. Errors: ``ErrorCode/notFound``, ``ErrorCode/conflict``.
    func find(_ reference: String, in store: String) async throws -> Found {
        guard !reference.isEmpty else { throw CoveyError(.invalid, "the request does not specify a backup") }
        let (all, errors) = try await list(in: store)
        let matches = all.filter { $0.stored.backup.stack?.role != .data }.filter { found in
            let id = "\(found.stored.backup.id)"
            return reference.count >= Self.shortestReference && (id.hasPrefix(reference) || id.hasSuffix(reference))
        }
        guard let match = matches.first else {
            throw errors.first ?? CoveyError.notFound("backup", reference, remedy: "list their IDs: covey backup ls")
        }
        guard matches.count == 1 else {
            throw CoveyError(
                .conflict, "\(matches.count) backups match \(reference)", remedy: "use the whole ID, and --store",
                resource: ResourceReference("backup", reference))
        }
        return match
    }

    /// The newest backup of a whole stack, up to an instant. The tenant's own come before those of others.
    ///
    /// - Parameter series: If it has a backup, the others do not count.
    /// - Throws: ``ErrorCode/conflict`` if two stacks with the name have made backups side by side.
    func newest(ofStack name: String, at limit: Timestamp?, in store: String, preferring series: BackupSeries? = nil)
        async throws -> Found
    {
        let (all, errors) = try await list(in: store)
        var wholes = all.filter { $0.stored.backup.isOfWholeStack && $0.stored.backup.stack?.name == name }
        let owners = Set(wholes.map(\.stored.backup.tenant))
        if owners.contains("\(tenant)") { wholes.removeAll { $0.stored.backup.tenant != "\(tenant)" } }
        let choose = "choose one by its ID: covey backup ls --stack \(name)"
        guard let oldest = wholes.first else {
            throw errors.first
                ?? CoveyError(.notFound, "there is no backup of stack \(name)", remedy: "list all: covey backup ls")
        }
        // The newest may be among those that cannot be read.
        if var error = errors.first {
            error.remedy = choose
            throw error
        }
        if !owners.contains("\(tenant)"), try await !context.repositories.stacks.members(tenant, name).isEmpty {
            throw CoveyError(
                .notFound, "stack \(name) of tenant \(tenant) has no backup; another tenant's with that name has",
                remedy: choose)
        }
        guard owners.contains("\(tenant)") || owners.count == 1 else {
            throw CoveyError(.conflict, "several tenants have backups of a stack \(name)", remedy: choose)
        }
        // A list shows whole seconds.
        let end = limit?.advanced(by: .milliseconds(999))
        wholes.removeAll { $0.stored.backup.takenAt > end ?? $0.stored.backup.takenAt }
        if let own = wholes.last(where: { $0.stored.backup.stack?.series == series }) { return own }
        let heads: [Backup] = wholes.map(\.stored.backup).heads
        guard heads.count <= 1 else {
            let choices: [String] = heads.map { head in
                "\(head.id) of \(head.takenAt) ("
                    + (head.stack?.lineage.map { "by a stack that was restored from \($0.parent)" } ?? "by the original")
                    + ")"
            }
            throw CoveyError(
                .conflict,
                "stack \(name) has \(heads.count) series, whose newest backups are \(choices.joined(separator: " and "))",
                remedy: "choose one by its ID: covey backup restore ID", retryable: false)
        }
        guard let found = wholes.last(where: { $0.stored.backup.id == heads.first?.id }) else {
            throw CoveyError(
                .notFound, "the oldest backup of stack \(name) is from \(oldest.stored.backup.takenAt)", remedy: choose)
        }
        return found
    }

    /// Runs `body` again if retention has deleted the backup that it chose.
    static func repeatingIfDeleted<T>(_ body: () async throws -> T) async throws -> T {
        for _ in 1..<3 {
            do { return try await body() } catch let error as CoveyError
                where error.code == .notFound && error.retryable && error.resource?.kind == "backup"
            {}
        }
        return try await body()
    }

    /// A stack's backup and its parts, also the incomplete ones.
    func parts(of whole: Found) async throws -> [StoredBackup] {
        try await gateway.engine.list(whole.access).backups.withParts(of: [whole.stored.backup.id])
            .filter { $0.backup.tenant == whole.stored.backup.tenant }
    }

    /// Errors: ``ErrorCode/invalid`` for the backup of a whole stack.
    func machineManifest(of found: Found) async throws -> BackupManifest {
        let backup = found.stored.backup
        guard backup.isOfMachine else {
            throw CoveyError(
                .invalid, "backup \(backup.id) is of the whole stack \(backup.stack?.name ?? "")",
                remedy: "covey backup inspect \(backup.id) shows the backup of each of its VMs",
                resource: ResourceReference("stack", backup.stack?.name ?? ""))
        }
        return try await gateway.engine.manifest(BackupManifest.self, of: found.stored, in: found.access)
    }

    private func isVisible(_ backup: Backup) -> Bool {
        guard backup.tenant != "\(tenant)" else { return true }
        guard let permission = MethodRule.current?.permissions.first else { return false }
        return Caller.acting.may(permission, in: try? Tenant(backup.tenant))
    }
}
