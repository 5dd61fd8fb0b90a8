internal import CoveyAPI
package import CoveyModel
internal import SwiftProtobuf

extension CoveyClient { package var pools: PoolClient { PoolClient(client: self) } }

/// Pools of pre-warmed VMs.
package struct PoolClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Pools.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Makes a pool of machines that begin with a snapshot.
    package func create(
        _ name: String, from snapshot: String, size: Int, labels: [String: String] = [:],
        requestID: String = CoveyClient.requestID()
    ) async throws -> Pool {
        var message = Covey_V1_CreatePoolRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.name = name
        message.labels = labels
        message.snapshot = snapshot
        message.size = Int64(size)
        let request = message
        return try await client.repeatable { try Pool(try await rpc.create(request, options: options)) }
    }

    /// A pool by name or id.
    package func get(_ name: String) async throws -> Pool {
        let request = Covey_V1_GetPoolRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable { try Pool(try await rpc.get(request, options: options)) }
    }

    /// All pools, by name.
    package func list() async throws -> [Pool] {
        try await client.pages { token in
            let message = Covey_V1_ListPoolsRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            let answer = try await rpc.list(message, options: options)
            return (try answer.items.map { try Pool($0) }, answer.nextPageToken)
        }
    }

    /// Wants another number of machines to wait.
    package func resize(_ name: String, to size: Int, requestID: String = CoveyClient.requestID()) async throws -> Pool
    {
        let request = Covey_V1_ResizePoolRequest.with {
            ($0.tenant, $0.requestID, $0.name, $0.size) = (tenant, requestID, name, Int64(size))
        }
        return try await client.repeatable { try Pool(try await rpc.resize(request, options: options)) }
    }

    /// Removes a pool with the machines that wait in it.
    package func delete(_ name: String, requestID: String = CoveyClient.requestID()) async throws {
        let request = Covey_V1_DeletePoolRequest.with { ($0.tenant, $0.requestID, $0.name) = (tenant, requestID, name) }
        _ = try await client.repeatable { try await rpc.delete(request, options: options) }
    }

    /// Takes a machine out of a pool, or has one made where none waits.
    ///
    /// - Parameter newName: What it is called from then on; nil is the pool's name with a number.
    package func take(
        from pool: String, as newName: String? = nil, _ claim: PoolClaim = PoolClaim(),
        requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_TakeFromPoolRequest(claim)
        message.tenant = tenant
        message.requestID = requestID
        message.name = pool
        if let newName { message.newName = newName }
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.take(request, options: options)
            return Mutation(
                subject: try VirtualMachine(answer.virtualMachine), operation: try Operation(answer.operation))
        }
    }
}
