package import CoveyModel

/// Backup stores and their credentials.
package struct BackupStores: ResourceRepository {
    private static let credentialsFormat = RecordFormat<BackupCredentials>("backup-store.credentials")

    private let core: RepositoryCore
    package var table: ResourceTable<BackupStore> { ResourceTable(core: core) }

    init(_ core: RepositoryCore) { self.core = core }

    /// A store that is not stored yet.
    package func plan(_ tenant: Tenant, name: String, spec: BackupStoreSpec) throws -> BackupStore {
        try Names.checkLabel(name, kind: "backup store")
        let metadata = Metadata(
            id: core.ids.next(BackupStore.self), name: name, tenant: "\(tenant)", createdAt: core.now())
        return BackupStore(metadata: metadata, spec: spec, status: BackupStoreStatus())
    }

    /// Stores a planned store, after `prepare` has opened its repository and said what it found.
    ///
    /// - Throws: ``ErrorCode/conflict`` if the name is taken and `replaces` is false. `prepare` is not called then.
    package func add(
        _ access: BackupAccess, replaces: Bool, requestID: String, prepare: () async throws -> BackupStoreStatus
    ) async throws -> BackupStore {
        try Request.check(requestID)
        var store = access.store
        let name = store.metadata.name
        let tenant = store.metadata.tenant
        let nameKey = KeySpace.name(.backupStore, tenant, name)
        let digest = RecordCoding.digest(["add backup store", name, "\(store.spec.location)"].map { Array($0.utf8) })
        var status: BackupStoreStatus?
        return try await core.settle("adding backup store \(name)") {
            let found = try await core.store.get(all: [KeySpace.request(tenant, requestID), nameKey]).entries
            if let first = try await table.firstResult(found[0], requestID: requestID, digest: digest) {
                return first.resource
            }
            guard found[1] == nil || replaces else {
                throw CoveyError(
                    .conflict, "backup store \(name) already exists",
                    remedy: "choose another name, or change its location and credentials with --replace",
                    resource: ResourceReference("backup store", name))
            }
            if status == nil { status = try await prepare() }
            store.status = status ?? store.status
            var draft = Draft()
            if let id = found[1].flatMap({ Identifier<BackupStore>($0.text) }) {
                var loaded = try await table.load(id)
                loaded.record.spec = store.spec
                loaded.record.generation += 1
                store.metadata = loaded.resource.metadata
                draft.replace(
                    loaded.specEntry, try BackupStore.specFormat.encode(loaded.record, over: loaded.specEntry.value))
                try await table.replace(loaded, status: store.status, &draft)
            } else {
                store.metadata = access.store.metadata
                draft.create(nameKey, Array("\(store.metadata.id)".utf8))
                try table.add(store, node: nil, uidSlot: nil, to: &draft)
            }
            let id = store.metadata.id
            draft.put(KeySpace.backupCredentials(id), try Self.credentialsFormat.encode(access.credentials))
            try table.add(Request(id: requestID, digest: digest), target: id, tenant: tenant, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? store.at(result.revision) : nil
        }
    }

    /// The stores that a request means: the one that it names, or all (empty). Errors: ``ErrorCode/notFound`` if none.
    package func select(_ name: String, in tenant: Tenant) async throws -> [BackupStore] {
        let stores = try await list(tenant).items.filter { name.isEmpty || $0.metadata.name == name }
        guard stores.isEmpty else { return stores }
        let remedy = "add one: covey backup store add NAME LOCATION --password-file FILE"
        guard name.isEmpty else { throw CoveyError.notFound("backup store", name, remedy: remedy) }
        throw CoveyError(.notFound, "tenant \(tenant) has no backup store", remedy: remedy)
    }

    /// The store that a request names, or the only one (empty). Errors: ``ErrorCode/notFound``, ``ErrorCode/invalid``.
    package func single(_ name: String, in tenant: Tenant) async throws -> BackupStore {
        let stores = try await select(name, in: tenant)
        guard stores.count > 1 else { return stores[0] }
        throw CoveyError(
            .invalid, "there are several backup stores: \(stores.map(\.metadata.name).joined(separator: ", "))",
            remedy: "choose one with --store")
    }

    /// A store's location and credentials, as they were stored together. Errors: ``ErrorCode/notFound``.
    package func access(to store: BackupStore) async throws -> BackupAccess {
        let id = store.metadata.id
        let (loaded, others) = try await table.load(store.metadata.tenant, id, with: [KeySpace.backupCredentials(id)])
        guard let entry = others[0], let credentials = try? Self.credentialsFormat.decode(entry.value) else {
            throw CoveyError(
                .corrupt, "the credentials of backup store \(store.metadata.name) cannot be read",
                remedy: "add the store again with --replace")
        }
        return BackupAccess(store: loaded.resource, credentials: credentials)
    }

    /// Errors: ``ErrorCode/notFound``; ``ErrorCode/conflict`` while a schedule uses it.
    package func remove(_ tenant: Tenant, _ name: String, requestID: String) async throws {
        try Request.check(requestID)
        let digest = RecordCoding.digest(["remove backup store", name].map { Array($0.utf8) })
        if let entry = try await core.store.get(KeySpace.request("\(tenant)", requestID)),
            try table.read(entry, { try RequestRecord.format.decode($0) }).digest == digest
        {
            return
        }
        let id = try await single(name, in: tenant).metadata.id
        let machines = try await Machines(core).list(tenant).items
        if let user = machines.first(where: { $0.spec.backups?.store == name && !$0.spec.deleting })?.metadata.name {
            throw CoveyError(
                .conflict, "the schedule of vm \(user) uses backup store \(name)",
                remedy: "remove it first: covey backup schedule \(user) --off",
                resource: ResourceReference("backup store", name))
        }
        let services = try await Services(core: core).list(tenant).items
        if let user = services.first(where: { $0.spec.backups?.store == name && !$0.spec.deleting })?.metadata.name {
            throw CoveyError(
                .conflict, "the schedule of service \(user) uses backup store \(name)",
                remedy: "remove it first: covey backup schedule \(user) --off",
                resource: ResourceReference("backup store", name))
        }
        if let user = try await Stacks(core: core).list(tenant).items.first(where: { $0.spec.backups?.store == name }) {
            throw CoveyError(
                .conflict, "the schedule of stack \(user.metadata.name) uses backup store \(name)",
                remedy: "remove it first: covey backup schedule --stack \(user.metadata.name) --off",
                resource: ResourceReference("backup store", name))
        }
        // No VM follows these schedules.
        for volume in try await Volumes(core).list(tenant).items where volume.status.backups?.schedule.store == name {
            try await Volumes(core).updateStatus(volume.metadata.id) { $0.backups = nil }
        }
        try await table.remove(id) { _, draft in
            draft.delete(KeySpace.backupCredentials(id))
            try table.add(Request(id: requestID, digest: digest), target: id, tenant: "\(tenant)", to: &draft)
        }
    }

    /// Removes the stores of all other tenants, which a later tenant of the same name must not get.
    func remove(outside tenants: [Tenant]) async throws {
        let known = Set(tenants.map(\.description))
        for metadata in try await list().items.map(\.metadata) where !known.contains(metadata.tenant) {
            try await table.remove(metadata.id) { _, draft in draft.delete(KeySpace.backupCredentials(metadata.id)) }
        }
    }
}

extension BackupStore: StoredResource {
    package static var kind: ResourceKind { .backupStore }
}

extension Repositories { package var backupStores: BackupStores { BackupStores(core) } }
