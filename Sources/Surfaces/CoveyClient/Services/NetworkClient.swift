internal import CoveyAPI
package import CoveyModel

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
        var message = Covey_V1_GetNetworkRequest()
        message.tenant = tenant
        message.name = name
        let request = message
        return try await client.repeatable { try Network(try await rpc.get(request, options: options)) }
    }

    /// All networks, by name.
    package func list() async throws -> [Network] {
        try await client.pages { token in
            var message = Covey_V1_ListNetworksRequest()
            message.tenant = tenant
            message.pageToken = token
            let answer = try await rpc.list(message, options: options)
            return (
                try answer.items.converted { item throws(CoveyError) in try Network(item) }, answer.nextPageToken
            )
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
        var message = Covey_V1_DeleteNetworkRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.name = name
        let request = message
        _ = try await client.repeatable { try await rpc.delete(request, options: options) }
    }
}
