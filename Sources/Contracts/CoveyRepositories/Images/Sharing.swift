package import CoveyModel

/// An image or a kernel.
protocol Shareable: StoredResource {
    var isShared: Bool { get set }
}

extension Image: Shareable {
    var isShared: Bool {
        get { status.shared }
        set { status.shared = newValue }
    }
}

extension Kernel: Shareable {
    var isShared: Bool {
        get { status.shared }
        set { status.shared = newValue }
    }
}

extension ResourceTable where Resource: Shareable {
    fileprivate func shared() async throws -> [Resource] {
        var found: [Resource] = []
        for entry in try await core.store.list(KeySpace.shared(Resource.kind)).entries {
            guard let id = Identifier<Resource>(KeySpace.last(entry.key)),
                var resource = try await ifFound({ try await load(id).resource })
            else { continue }
            resource.isShared = true
            found.append(resource)
        }
        return found
    }

    /// A tenant's own, and the shared ones whose names it does not use.
    fileprivate func visible(to tenant: Tenant) async throws -> [Resource] {
        let (own, shared) = (try await list(tenant).items, try await shared())
        return own.map { mine in shared.first { $0.metadata.id == mine.metadata.id } ?? mine }
            + shared.filter { other in !own.contains { $0.metadata.name == other.metadata.name } }
    }

    fileprivate func visible(to tenant: Tenant, _ reference: String) async throws -> Resource {
        do {
            var own = try await resolve(tenant, reference).resource
            own.isShared = try await core.store.get(KeySpace.shared(own.metadata.id)) != nil
            return own
        } catch let error as CoveyError where error.code == .notFound {
            let found = try await shared().first { $0.metadata.name == reference || "\($0.metadata.id)" == reference }
            guard let found else { throw error }
            return found
        }
    }

    fileprivate func share(_ resource: Resource, _ isShared: Bool) async throws -> Resource {
        let (id, name) = (resource.metadata.id, resource.metadata.name)
        if isShared, let other = try await shared().first(where: { $0.metadata.name == name && $0.metadata.id != id }) {
            let noun = Resource.kind.rawValue
            throw CoveyError(
                .conflict, "tenant \(other.metadata.tenant) already shares a \(noun) named \(name)",
                remedy: "end that first: covey \(noun) share --off --tenant \(other.metadata.tenant) \(name)")
        }
        let write: StoreOperation = isShared ? .put(KeySpace.shared(id), []) : .delete(KeySpace.shared(id))
        _ = try await core.settle("sharing \(name)") { try await core.store.transact(Transaction(success: [write])) }
        var changed = resource
        changed.isShared = isShared
        return changed
    }
}

extension Images {
    /// The images that a tenant can use: its own, and shared ones.
    package func visible(to tenant: Tenant) async throws -> [Image] { try await table.visible(to: tenant) }

    /// One of those, by name or id. Errors: ``ErrorCode/notFound``.
    package func visible(to tenant: Tenant, _ reference: String) async throws -> Image {
        do { return try await table.visible(to: tenant, reference) } catch let error as CoveyError
            where error.code == .notFound
        {
            guard let other = ImageName.synonym(of: reference),
                let image = try await ifFound({ try await table.visible(to: tenant, other) }),
                image.metadata.name == other
            else { throw error }
            return image
        }
    }

    /// Lets every tenant use an image, or ends that. VMs that have it keep it.
    package func share(_ image: Image, _ isShared: Bool) async throws -> Image {
        try await table.share(image, isShared)
    }
}

extension Kernels {
    /// The kernels that a tenant can use: its own, and shared ones.
    package func visible(to tenant: Tenant) async throws -> [Kernel] { try await table.visible(to: tenant) }

    /// One of those, by name or id. Errors: ``ErrorCode/notFound``.
    package func visible(to tenant: Tenant, _ reference: String) async throws -> Kernel {
        try await table.visible(to: tenant, reference)
    }

    /// Lets every tenant use a kernel, or ends that. VMs that have it keep it.
    package func share(_ kernel: Kernel, _ isShared: Bool) async throws -> Kernel {
        try await table.share(kernel, isShared)
    }
}
