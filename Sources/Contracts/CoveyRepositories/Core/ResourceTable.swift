internal import CoveyModel
internal import Glibc

/// A resource as it was read, with what is needed to write it.
struct Loaded<Resource: StoredResource>: Sendable {
    var record: SpecRecord<Resource>
    @Boxed var status: Resource.Status
    var specEntry: StoreEntry
    var statusEntry: StoreEntry

    var resource: Resource {
        Resource(metadata: record.metadata(specEntry.modRevision), spec: record.spec, status: status)
    }
}

/// Reads the resources of one kind.
package struct ResourceTable<Resource: StoredResource>: Sendable {
    let core: RepositoryCore

    var noun: String { Resource.kind.rawValue }

    /// The tenant of an id; nil where it does not exist.
    func owner(_ id: Identifier<Resource>) async throws -> String? {
        try await core.store.get(KeySpace.owner(id)).map { String(decoding: $0.value, as: UTF8.self) }
    }

    /// A resource by id. Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``.
    func load(_ id: Identifier<Resource>) async throws -> Loaded<Resource> { try await load(id, with: []).loaded }

    /// The same with other keys as they stood at that moment. It is one call if the tenant was seen recently.
    @_semantics("optimize.sil.specialize.generic.never")
    func load(_ id: Identifier<Resource>, with others: [StoreKey]) async throws -> (
        loaded: Loaded<Resource>, others: [StoreEntry?]
    ) {
        let key = KeySpace.owner(id)
        var tenant = core.recent.value(for: key)??.text
        if tenant == nil { tenant = try await owner(id) }
        if let guess = tenant {
            let entries = try await core.store.get(
                all: [key, KeySpace.spec(guess, id), KeySpace.status(guess, id)] + others
            ).entries
            tenant = entries[0]?.text
            if tenant == guess, let loaded = try decode(entries[1], entries[2]) {
                return (loaded, Array(entries.dropFirst(3)))
            }
        }
        guard let tenant else { throw CoveyError.notFound(noun, id.description) }
        return try await load(tenant, id, with: others)
    }

    /// A resource of a tenant, and other keys as they stood at that moment.
    func load(
        _ tenant: String, _ id: Identifier<Resource>, with others: [StoreKey] = []
    ) async throws -> (loaded: Loaded<Resource>, others: [StoreEntry?]) {
        let keys = [KeySpace.spec(tenant, id), KeySpace.status(tenant, id)]
        let entries = try await core.store.get(all: keys + others).entries
        guard let loaded = try decode(entries[0], entries[1]) else {
            throw CoveyError.notFound(noun, id.description)
        }
        return (loaded, Array(entries.dropFirst(2)))
    }

    /// The resources that index entries name: each key ends with an id, and has the tenant as its value.
    func load(indexed entries: [StoreEntry]) async throws -> (found: [Loaded<Resource>], setAside: [SetAside]) {
        try await load(
            all: entries.compactMap { entry in Identifier<Resource>(KeySpace.last(entry.key)).map { (entry.text, $0) } }
        )
    }

    /// Several resources, in the given order. Those that do not exist are left out.
    func load(all wanted: [(tenant: String, id: Identifier<Resource>)]) async throws
        -> (found: [Loaded<Resource>], setAside: [SetAside])
    {
        let keys = wanted.map { [KeySpace.spec($0.tenant, $0.id), KeySpace.status($0.tenant, $0.id)] }
        let batch = 32
        var (found, setAside) = ([Loaded<Resource>](), [SetAside]())
        for start in stride(from: 0, to: keys.count, by: batch) {
            let read = try await core.store.get(all: Array(keys[start...].prefix(batch).joined())).entries
            for index in stride(from: 0, to: read.count, by: 2) {
                do {
                    if let loaded = try decode(read[index], read[index + 1]) { found.append(loaded) }
                } catch let error as CoveyError {
                    setAside.append(SetAside(key: keys[start + index / 2][0], reason: error.description))
                }
            }
        }
        return (found, setAside)
    }

    /// Puts a resource together; nil where nothing is there. Errors: ``ErrorCode/corrupt``.
    func decode(_ specEntry: StoreEntry?, _ statusEntry: StoreEntry?) throws -> Loaded<Resource>? {
        guard let specEntry else {
            guard let statusEntry else { return nil }
            throw CoveyError(.corrupt, "\(statusEntry.key): status without a spec")
        }
        guard let statusEntry else {
            throw CoveyError(.corrupt, "\(specEntry.key): spec without a status")
        }
        let record = try read(specEntry, as: Resource.specFormat)
        let status = try read(statusEntry, as: Resource.statusFormat)
        return Loaded(record: record, status: status, specEntry: specEntry, statusEntry: statusEntry)
    }

    /// VMs have a larger cache than ``RecordFormat`` has, because they are listed by the thousand.
    private func read<Body>(_ entry: StoreEntry, as format: RecordFormat<Body>) throws -> Body {
        guard Resource.kind == VirtualMachine.kind else { return try read(entry, format.decode) }
        return try core.decoded.value(of: entry) { try read(entry, format.decode) }
    }

    /// Decodes an entry, with its key in the error.
    func read<T>(_ entry: StoreEntry, _ decode: ([UInt8]) throws -> T) throws -> T {
        do { return try decode(entry.value) } catch let error as CoveyError {
            throw error.with(context: entry.key.text).about(ResourceReference(noun, entry.key.text))
        }
    }

    /// A resource by id, name, or unambiguous beginning or end of an id.
    @_semantics("optimize.sil.specialize.generic.never")
    func resolve(_ tenant: Tenant, _ reference: String) async throws -> Loaded<Resource> {
        let found = try await find(tenant, reference)
        ResolvedName.observer?.note(
            ResolvedName(reference: reference, kind: noun, name: found.record.name, id: "\(found.record.id)"))
        return found
    }

    @_semantics("optimize.sil.specialize.generic.never")
    private func find(_ tenant: Tenant, _ reference: String) async throws -> Loaded<Resource> {
        if let id = Identifier<Resource>(reference.lowercased()), try await owner(id) == tenant.description {
            return try await load(tenant.description, id).loaded
        }
        let name = KeySpace.name(Resource.kind, tenant.description, reference)
        if let entry = try await core.store.get(name),
            let id = Identifier<Resource>(String(decoding: entry.value, as: UTF8.self))
        {
            return try await load(tenant.description, id).loaded
        }
        var found: Set<Identifier<Resource>> = []
        let part = reference.lowercased()
        if (4..<36).contains(part.utf8.count), part.allSatisfy({ $0.isHexDigit || $0 == "-" }) {
            for entry in try await core.store.list(KeySpace.owners(Resource.kind)).entries {
                let text = KeySpace.last(entry.key)
                guard text.hasPrefix(part) || text.hasSuffix(part), entry.text == "\(tenant)",
                    let id = Identifier<Resource>(text)
                else { continue }
                found.insert(id)
            }
        }
        guard found.count < 2 else {
            throw CoveyError(
                .conflict, "\(reference) matches \(found.count) \(noun)s",
                remedy: "use the name or a longer part of the id",
                resource: ResourceReference(noun, reference))
        }
        guard let id = found.first else {
            throw CoveyError.notFound(noun, reference, remedy: "list them with `covey \(noun) ls`")
        }
        return try await load(tenant.description, id).loaded
    }

    /// The resources of a tenant, or of all (nil), that have all the labels.
    ///
    /// - Parameter mention: What the stored spec has to contain: the others are passed over without being decoded,
    ///   which takes most of a listing's time.
    func list(
        _ tenant: Tenant?, labels: [String: String] = [:], mention: String? = nil
    ) async throws -> Listing<Resource> {
        let (entries, revision) = try await core.store.list(KeySpace.resources(Resource.kind, tenant))
        let mention = mention.map { Array($0.utf8) }
        var listing = Listing<Resource>(items: [], setAside: [], revision: revision)
        var index = 0
        while index < entries.count {
            let entry = entries[index]
            index += 1
            guard let (_, id, isSpec) = KeySpace.resource(entry.key, Resource.self) else {
                listing.setAside.append(SetAside(key: entry.key, reason: "unrecognized key"))
                continue
            }
            var statusEntry = isSpec ? nil : entry
            if isSpec, index < entries.count, let next = KeySpace.resource(entries[index].key, Resource.self),
                next.id == id, !next.isSpec
            {
                statusEntry = entries[index]
                index += 1
            }
            if let mention, isSpec, !entry.value.mentions(mention) { continue }
            do {
                guard let loaded = try decode(isSpec ? entry : nil, statusEntry) else { continue }
                let own = loaded.record.labels
                if labels.allSatisfy({ own[$0] == $1 }) { listing.items.append(loaded.resource) }
            } catch let error as CoveyError {
                listing.setAside.append(SetAside(key: entry.key, reason: error.description))
            }
        }
        return listing
    }

    /// One page by the index of names, which reads only what it needs. The names must be DNS labels.
    func page(_ tenant: Tenant, labels: [String: String], after name: String, limit: Int) async throws
        -> (items: [Resource], next: String)
    {
        let prefix = KeySpace.names(Resource.kind, "\(tenant)")
        // The first key after the name's own.
        var (items, from): ([Resource], StoreKey?) = ([], name.isEmpty ? prefix : "\(prefix)\(KeySpace.escaped(name))!")
        var last = ""
        while let start = from, items.count < limit {
            let wanted = labels.isEmpty ? limit - items.count : max(limit, 128)
            let page = try await core.store.range(prefix, from: start, limit: wanted, at: nil)
            let names = page.entries.compactMap { entry in
                Identifier<Resource>(entry.text).map { (id: $0, name: String(KeySpace.last(entry.key))) }
            }
            var found = try await load(all: names.map { ("\(tenant)", $0.id) }).found
            for (key, value) in labels { found.removeAll { $0.record.labels[key] != value } }
            let taken = found.prefix(limit - items.count)
            items += taken.map(\.resource)
            let lastID = taken.last?.record.id
            last = names.last { $0.id == lastID }?.name ?? last
            from = taken.count < found.count ? start : page.next
        }
        return (items, from == nil ? "" : last)
    }

    /// The resources of a tenant, or of all (nil), and their changes.
    ///
    /// - Parameter statuses: False leaves out changes of the status alone.
    func watch(_ tenant: Tenant?, statuses: Bool = true) -> ChangeStream<Resource> {
        let follower = Follower<Resource>(
            store: core.store, prefix: KeySpace.resources(Resource.kind, tenant),
            list: { try await list(tenant) }, identify: { KeySpace.resource($0, Resource.self)?.id },
            read: { id, entries in
                if entries.count == 2, entries.allSatisfy({ $0.version == 1 }) {
                    let sorted = entries.sorted { $0.key < $1.key }
                    return try decode(sorted[0], sorted[1])?.resource
                }
                // The event lacks the other half of the record, and what is read instead may be newer than later events.
                let hasSpec = entries.contains { KeySpace.last($0.key) == "spec" }
                return statuses || hasSpec ? try await load(id).resource : nil
            })
        return ChangeStream { try await follower.next() }
    }

    /// One resource and its changes.
    func watch(one: Metadata<Resource>) -> ChangeStream<Resource> {
        let follower = Follower<Resource>(
            store: core.store, prefix: KeySpace.resource(one.tenant, one.id),
            list: {
                let keys = [KeySpace.spec(one.tenant, one.id), KeySpace.status(one.tenant, one.id)]
                let (entries, revision) = try await core.store.get(all: keys)
                let items = try decode(entries[0], entries[1]).map { [$0.resource] } ?? []
                return Listing(items: items, setAside: [], revision: revision)
            }, identify: { _ in one.id }, read: { id, _ in try await load(one.tenant, id).loaded.resource })
        return ChangeStream { try await follower.next() }
    }
}

extension [UInt8] {
    /// Whether other bytes are in it.
    fileprivate func mentions(_ other: [UInt8]) -> Bool {
        guard let first = other.first else { return true }
        return withUnsafeBytes { bytes in
            var start = 0
            while start + other.count <= bytes.count, let base = bytes.baseAddress,
                let found = memchr(base + start, Int32(first), bytes.count - other.count - start + 1)
            {
                if memcmp(found, other, other.count) == 0 { return true }
                start = UnsafeRawPointer(found) - base + 1
            }
            return false
        }
    }
}
