package import CoveyModel

/// Secrets without their values, which only the ``SecretVault`` handles.
package struct Secrets: ResourceRepository {
    let core: RepositoryCore
    package var table: ResourceTable<Secret> { ResourceTable(core: core) }

    /// A secret by its exact name, as a VM refers to it. Errors: ``ErrorCode/notFound``.
    package func id(of name: String, in tenant: String) async throws -> Identifier<Secret> {
        guard
            let id = try await core.store.get(KeySpace.name(.secret, tenant, name)).flatMap({
                Identifier<Secret>($0.text)
            })
        else {
            throw CoveyError.notFound(
                "secret", name, remedy: "create it with covey secret create, or see covey secret ls")
        }
        return id
    }

    /// VMs that use it do not prevent this. Errors: ``ErrorCode/notFound``.
    package func remove(_ tenant: Tenant, _ reference: String, requestID: String) async throws {
        try Request.check(requestID)
        let digest = RecordCoding.digest(["remove secret", reference].map { Array($0.utf8) })
        let earlier = try await core.store.get(KeySpace.request("\(tenant)", requestID))
        if let earlier, try RequestRecord.format.decode(earlier.value).digest == digest { return }
        let id = try await get(tenant, reference).metadata.id
        try await table.remove(id) { _, draft in
            draft.delete(KeySpace.secretValue(id))
            try table.add(Request(id: requestID, digest: digest), target: id, tenant: "\(tenant)", to: &draft)
        }
    }

    /// Removes the secrets of all other tenants, which a later tenant of the same name must not get.
    func remove(outside tenants: [Tenant]) async throws {
        let known = Set(tenants.map(\.description))
        for metadata in try await list().items.map(\.metadata) where !known.contains(metadata.tenant) {
            try await table.remove(metadata.id) { _, draft in draft.delete(KeySpace.secretValue(metadata.id)) }
        }
    }
}

extension Secret: StoredResource {
    package static var kind: ResourceKind { .secret }
}

extension Repositories { package var secrets: Secrets { Secrets(core: core) } }
