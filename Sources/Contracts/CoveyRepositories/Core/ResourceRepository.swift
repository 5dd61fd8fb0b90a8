package import CoveyModel

/// The reads that every kind of resource has.
package protocol ResourceRepository: Sendable {
    associatedtype Resource: StoredResource
    var table: ResourceTable<Resource> { get }
}

extension ResourceRepository {
    /// A resource by id. Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``.
    package func get(_ id: Identifier<Resource>) async throws -> Resource { try await table.load(id).resource }

    /// A resource by name, id, or the start or end of an id. Errors: ``ErrorCode/notFound``; ``ErrorCode/conflict`` if
    /// several match.
    package func get(_ tenant: Tenant, _ reference: String) async throws -> Resource {
        try await table.resolve(tenant, reference).resource
    }

    /// The resources of a tenant, or of all (nil), that have all the labels.
    package func list(_ tenant: Tenant? = nil, labels: [String: String] = [:]) async throws -> Listing<Resource> {
        try await table.list(tenant, labels: labels)
    }

    /// The resources of a tenant, or of all (nil), and their changes.
    package func watch(_ tenant: Tenant? = nil) -> ChangeStream<Resource> { table.watch(tenant) }
}
