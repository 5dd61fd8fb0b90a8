internal import CoveyAPI
package import CoveyModel
internal import SwiftProtobuf

extension CoveyClient { package var networks: NetworkClient { NetworkClient(client: self) } }

/// Networks.
package struct NetworkClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Networks.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Makes a network.
    package func create(_ request: NetworkRequest, requestID: String = CoveyClient.requestID()) async throws -> Network
    {
        let message = Covey_V1_CreateNetworkRequest(request, tenant: tenant, requestID: requestID)
        return try await client.repeatable { try Network(try await rpc.create(message, options: options)) }
    }

    /// A network by name or id.
    package func get(_ name: String) async throws -> Network {
        let request = Covey_V1_GetNetworkRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable { try Network(try await rpc.get(request, options: options)) }
    }

    /// All networks, by name.
    package func list() async throws -> [Network] {
        try await client.pages { token in
            let message = Covey_V1_ListNetworksRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            let answer = try await rpc.list(message, options: options)
            return (try answer.items.map { try Network($0) }, answer.nextPageToken)
        }
    }

    /// Changes a network.
    package func update(
        _ name: String, _ change: NetworkChange, requestID: String = CoveyClient.requestID()
    ) async throws -> Network {
        let message = Covey_V1_UpdateNetworkRequest(change, of: name, tenant: tenant, requestID: requestID)
        return try await client.repeatable { try Network(try await rpc.update(message, options: options)) }
    }

    /// Removes a network.
    package func delete(_ name: String, requestID: String = CoveyClient.requestID()) async throws {
        let request = Covey_V1_DeleteNetworkRequest.with {
            ($0.tenant, $0.requestID, $0.name) = (tenant, requestID, name)
        }
        _ = try await client.repeatable { try await rpc.delete(request, options: options) }
    }
}
