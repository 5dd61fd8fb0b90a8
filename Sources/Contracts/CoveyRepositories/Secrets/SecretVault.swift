package import CoveyModel

/// Encrypts and decrypts the values of secrets, and the CAs of the egress proxy.
package struct SecretVault: Sendable {
    package let secrets: Secrets
    package let keys: any SecretKeyRing
    private var core: RepositoryCore { secrets.core }
    private var table: ResourceTable<Secret> { secrets.table }

    package init(_ repositories: Repositories, keys: any SecretKeyRing) {
        secrets = repositories.secrets
        self.keys = keys
    }

    /// Errors: ``ErrorCode/invalid``, ``ErrorCode/conflict`` if the name is taken, ``ErrorCode/exhausted``.
    package func create(
        _ tenant: Tenant, name: String, labels: [String: String] = [:], spec: SecretSpec, value: SecretValue,
        requestID: String
    ) async throws -> Secret {
        try Names.check(name, kind: "secret")
        try spec.check(value)
        try await replaceLostKey()
        let metadata = Metadata(
            id: core.ids.next(Secret.self), name: name, tenant: "\(tenant)", labels: labels, createdAt: core.now())
        return try await write(value, "creating secret \(name)", in: tenant, requestID: requestID) { draft in
            let nameKey = KeySpace.name(.secret, metadata.tenant, name)
            let names = try await core.store.list(KeySpace.names(.secret, metadata.tenant)).entries
            if names.contains(where: { $0.key == nameKey }) { throw table.nameTaken(name) }
            guard names.count < Secret.mostPerTenant else {
                throw CoveyError(
                    .exhausted, "a tenant has at most \(Secret.mostPerTenant) secrets", remedy: "delete unused ones")
            }
            let secret = Secret(metadata: metadata, spec: spec, status: SecretStatus(updatedAt: metadata.createdAt))
            draft.create(nameKey, Array("\(metadata.id)".utf8))
            try table.add(secret, node: nil, uidSlot: nil, to: &draft)
            return secret
        }
    }

    /// The hosts change only together with the value, so that nobody can redirect a value that they do not know.
    ///
    /// - Parameter hosts: Empty keeps them.
    package func set(
        _ tenant: Tenant, _ reference: String, value: SecretValue, hosts: [HostPattern] = [],
        labels: [String: String]? = nil, requestID: String
    ) async throws -> Secret {
        try await write(value, "setting secret \(reference)", in: tenant, requestID: requestID) { draft in
            var loaded = try await table.resolve(tenant, reference)
            if !hosts.isEmpty { loaded.record.spec.hosts = hosts }
            try loaded.record.spec.check(value)
            loaded.record.labels = labels ?? loaded.record.labels
            loaded.record.generation += 1
            loaded.status.updatedAt = core.now()
            draft.replace(loaded.specEntry, try Secret.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            try await table.replace(loaded, status: loaded.status, &draft)
            return loaded.resource
        }
    }

    /// Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``.
    package func open(_ name: String, in tenant: String) async throws -> DecryptedSecret {
        let (secret, entry) = try await load(secrets.id(of: name, in: tenant), in: tenant)
        return DecryptedSecret(hosts: secret.spec.hosts, value: try await open(entry, context: secret.sealContext))
    }

    /// The egress proxy's CA for a tenant, or for nil that of the store. The first caller's `generate` creates it.
    package func proxyCA(
        of tenant: String?, generate: () throws -> (certificate: String, withKey: SecretValue)
    ) async throws -> SecretValue {
        try await core.settle("reading the egress proxy's CA") {
            if let entry = try await core.store.get(KeySpace.proxyCA(tenant)) {
                return try await open(entry, context: Self.caContext(tenant))
            }
            var draft = Draft()
            let new = try generate()
            draft.create(KeySpace.proxyCA(tenant), try await seal(new.withKey, context: Self.caContext(tenant), &draft))
            if let tenant { draft.put(KeySpace.proxyCertificate(tenant), Array(new.certificate.utf8)) }
            return try await core.store.transact(draft.transaction).succeeded ? new.withKey : nil
        }
    }

    /// The certificate of a tenant's CA, which needs no key. Nil if there is none yet.
    package func proxyCertificate(of tenant: String) async throws -> String? {
        try await core.store.get(KeySpace.proxyCertificate(tenant))?.text
    }

    /// Replaces a key that is missing, unless a secret depends on it. Users without secrets need not keep the key.
    package func replaceLostKey() async throws {
        guard let current = try await core.store.get(KeySpace.secretKey) else { return }
        do { _ = try await keys.key(current.text) } catch let error as CoveyError where error.code == .corrupt {
            if try await core.store.list(KeySpace.secretValues).entries.isEmpty { _ = try await rotate() }
        }
    }

    /// Encrypts everything with a new key. An interrupted rotation leaves each value under one key or the other.
    package func rotate() async throws -> KeyRotation {
        let key = SecretKey()
        try await keys.add(key)
        _ = try await core.settle("replacing the key of secrets") {
            try await core.store.transact(Transaction(success: [.put(KeySpace.secretKey, Array(key.id.utf8))]))
        }
        var unreadable: [String] = []
        for metadata in try await secrets.list().items.map(\.metadata) {
            let isDone = try await reseal {
                try await ifFound { try await load(metadata.id, in: metadata.tenant) }.map { ($1, $0.sealContext) }
            }
            if !isDone { unreadable.append("\(metadata.tenant)/\(metadata.name)") }
        }
        let tenants: [String?] = try await core.store.list(KeySpace.tenantCAs).entries.map { KeySpace.last($0.key) }
        for tenant in tenants + [nil] {
            let place = KeySpace.proxyCA(tenant)
            if try await reseal({ try await core.store.get(place).map { ($0, Self.caContext(tenant)) } }) { continue }
            // Unlike a value, a CA can be generated again.
            let keys = [place, tenant.map(KeySpace.proxyCertificate)].compactMap(\.self)
            _ = try await core.store.transact(Transaction(success: keys.map { .delete($0) }))
        }
        return KeyRotation(key: key.id, unreadable: unreadable)
    }

    /// The ids of the keys that the store depends on, and a number that changes with any value.
    package func survey() async throws -> (keys: Set<String>, digest: Int, revision: Revision) {
        let (entries, revision) = try await core.store.list(KeySpace.vault)
        // An unreadable record is reported when it is opened.
        let ids = entries.compactMap {
            $0.key == KeySpace.secretKey ? $0.text : try? SealedValue.format.decode($0.value).key
        }
        return (Set(ids), entries.map(\.value).hashValue, revision)
    }

    /// Waits until a value or the key changes after a revision, or for at most `limit`.
    package func waitForChange(after revision: Revision, limit: Duration) async throws {
        let clock = StoreClock()
        try await core.store.changed(KeySpace.vault, after: revision, until: clock.elapsed() + limit, clock: clock)
    }

    /// Stores a value with the record that `record` adds. The request's digest is no secret, so it omits the value.
    private func write(
        _ value: SecretValue, _ what: String, in tenant: Tenant, requestID: String,
        record: (inout Draft) async throws -> Secret
    ) async throws -> Secret {
        try Request.check(requestID)
        let request = Request(id: requestID, digest: RecordCoding.digest([Array(what.utf8)]))
        return try await core.settle(what) {
            let earlier = try await core.store.get(KeySpace.request("\(tenant)", requestID))
            if let first = try await table.firstResult(earlier, requestID: requestID, digest: request.digest) {
                return first.resource
            }
            var draft = Draft()
            let secret = try await record(&draft)
            draft.put(
                KeySpace.secretValue(secret.metadata.id), try await seal(value, context: secret.sealContext, &draft))
            try table.add(request, target: secret.metadata.id, tenant: "\(tenant)", to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? secret.at(result.revision) : nil
        }
    }

    /// Part of the stored format. No secret has such a context, since a tenant's name has no colon.
    private static func caContext(_ tenant: String?) -> String { tenant.map { "proxy: CA of \($0)" } ?? "proxy CA" }

    /// Returns false if the value cannot be decrypted.
    private func reseal(_ read: () async throws -> (entry: StoreEntry, context: String)?) async throws -> Bool {
        try await core.settle("encrypting a secret with the new key") {
            do {
                guard let (entry, context) = try await read() else { return true }
                var draft = Draft()
                draft.replace(entry, try await seal(open(entry, context: context), context: context, &draft))
                return try await core.store.transact(draft.transaction).succeeded ? true : nil
            } catch let error as CoveyError where error.code == .corrupt {
                return false
            }
        }
    }

    private func load(_ id: Identifier<Secret>, in tenant: String) async throws -> (Secret, StoreEntry) {
        let (loaded, others) = try await table.load(tenant, id, with: [KeySpace.secretValue(id)])
        guard let entry = others[0] else {
            throw CoveyError(.corrupt, "secret \(loaded.record.name) has no value", remedy: "use covey secret set")
        }
        return (loaded.resource, entry)
    }

    private func open(_ entry: StoreEntry, context: String) async throws -> SecretValue {
        try await SealedValue.format.decode(entry.value).open(context: context, keys: keys)
    }

    /// Encrypts with the current key, and makes the transaction depend on that. The first value creates a key.
    private func seal(_ value: SecretValue, context: String, _ draft: inout Draft) async throws -> [UInt8] {
        let key: SecretKey
        if let current = try await core.store.get(KeySpace.secretKey) {
            key = try await keys.key(current.text)
            draft.expect(current)
        } else {
            key = SecretKey()
            try await keys.add(key)
            draft.create(KeySpace.secretKey, Array(key.id.utf8))
        }
        return try SealedValue.format.encode(SealedValue(value, context: context, key: key))
    }
}

extension Secret {
    /// Part of the stored format.
    fileprivate var sealContext: String {
        ([metadata.tenant, metadata.name] + spec.hosts.map(\.description)).joined(separator: " ")
    }
}
