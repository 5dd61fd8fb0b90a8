internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var nodes: NodeClient { NodeClient(client: self) } }

/// Nodes and placement.
package struct NodeClient: ServiceClient {
    let client: CoveyClient
    var monitoring: Covey_V1_Monitoring.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    var rpc: Covey_V1_Nodes.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// What its host is and can do.
    package func local() async throws -> Node {
        try await client.repeatable {
            try Node(try await monitoring.nodeFacts(Covey_V1_NodeFactsRequest(), options: options))
        }
    }

    /// All nodes of the daemon's store, by name.
    package func list() async throws -> [Node] {
        try await client.pages { token in
            let message = Covey_V1_ListNodesRequest.with { $0.pageToken = token }
            let answer = try await monitoring.listNodes(message, options: options)
            return (try answer.items.map { try Node($0) }, answer.nextPageToken)
        }
    }

    /// Changes a node's labels and spec.
    package func update(_ name: String, _ change: NodeChange) async throws -> Node {
        let request = Covey_V1_UpdateNodeRequest(change, of: name)
        return try await client.repeatable { try Node(try await rpc.update(request, options: options)) }
    }

    /// Each node's verdict on a VM; empty if it does not wait for the scheduler.
    package func explainPlacement(of name: String) async throws -> [NodeVerdict] {
        let request = Covey_V1_ExplainPlacementRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable {
            try await rpc.explain(request, options: options).nodes.map { NodeVerdict($0) }
        }
    }

    /// The last hour of a node's usage, ending with a sample of this moment.
    package func history(ofNode name: String) async throws -> [UsageSample] {
        try await client.once {
            try await monitoring.nodeHistory(.with { $0.name = name }, options: options).samples.map {
                try UsageSample($0)
            }
        }
    }

    /// Cordons a node and moves its VMs and other data.
    package func drain(_ name: String, progress: @escaping @Sendable (DrainStep) -> Void) async throws
        -> [DrainStep]
    {
        try await client.once {
            try await rpc.drain(.with { $0.name = name }, options: streamOptions) { response in
                var results: [DrainStep] = []
                for try await message in response.messages {
                    let step = try DrainStep(message)
                    progress(step)
                    if step.moved || step.error != nil { results.append(step) }
                }
                return results
            }
        }
    }

    /// Evens the nodes. Returns the moves that have ended, or in a dry run the planned ones.
    package func rebalance(dryRun: Bool, progress: @escaping @Sendable (DrainStep) -> Void) async throws -> [DrainStep]
    {
        try await client.once {
            try await rpc.rebalance(.with { $0.dryRun = dryRun }, options: streamOptions) { response in
                var results: [DrainStep] = []
                for try await message in response.messages {
                    let step = try DrainStep(message)
                    if dryRun || step.moved || step.error != nil { results.append(step) } else { progress(step) }
                }
                return results
            }
        }
    }

    /// A VM's usage during the last hour.
    package func history(ofMachine name: String) async throws -> [UsageSample] {
        let request = Covey_V1_MachineHistoryRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.once {
            try await monitoring.machineHistory(request, options: options).samples.map { try UsageSample($0) }
        }
    }
}
