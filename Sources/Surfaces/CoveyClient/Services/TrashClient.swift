internal import CoveyAPI
package import CoveyModel
internal import SwiftProtobuf

extension CoveyClient { package var trash: TrashClient { TrashClient(client: self) } }

/// The trash. An empty node is all of them.
package struct TrashClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Trash.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Also returns why some nodes could not be asked.
    package func list(on node: String = "") async throws -> (entries: [Leak], errors: [CoveyError]) {
        let request = Covey_V1_ListTrashEntriesRequest.with {
            $0.tenant = client.namedTenant
            $0.node = node
        }
        let response = try await client.repeatable { try await rpc.list(request, options: options) }
        return (response.items.map { Leak($0) }, try response.errors.map { try CoveyError($0) })
    }

    /// Nil keeps the name or the tenant that it had.
    ///
    /// - Parameter replacing: What may happen to a volume that has its name; nil refuses that.
    package func restore(
        _ id: String, as name: String?, in newTenant: String?, on node: String, replacing: Disposal?
    ) async throws -> (resource: ResourceReference, notes: [String]) {
        let request = Covey_V1_RestoreTrashEntryRequest.with {
            $0.tenant = client.namedTenant
            $0.name = id
            $0.node = node
            if let name { $0.newName = name }
            if let newTenant { $0.newTenant = newTenant }
            $0.replace = replacing != nil
            $0.discard = replacing == .keepIfPossible
        }
        let response = try await client.once { try await rpc.restore(request, options: streamOptions) }
        return (ResourceReference(response.resource), response.notes)
    }

    package func purge(_ id: String, on node: String) async throws {
        let request = Covey_V1_PurgeTrashEntryRequest.with {
            $0.tenant = client.namedTenant
            $0.requestID = CoveyClient.requestID()
            $0.name = id
            $0.node = node
        }
        _ = try await client.repeatable { try await rpc.purge(request, options: options) }
    }
}
