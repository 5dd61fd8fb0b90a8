internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient {
    /// Changes a node's labels and spec.
    package func updateNode(_ name: String, _ change: NodeChange) async throws -> Node {
        let request = Covey_V1_UpdateNodeRequest(change, of: name)
        return try await repeatable { try Node(try await nodes.update(request, options: options)) }
    }

    /// Each node's verdict on a VM; empty if it does not wait for the scheduler.
    package func explainPlacement(of name: String) async throws -> [NodeVerdict] {
        var message = Covey_V1_ExplainPlacementRequest()
        message.tenant = tenant
        message.name = name
        let request = message
        return try await repeatable { try await nodes.explain(request, options: options).nodes.map { NodeVerdict($0) } }
    }

    /// The last hour of a node's usage, ending with a sample of this moment.
    package func history(ofNode name: String) async throws -> [UsageSample] {
        try await once {
            try await monitoring.nodeHistory(.with { $0.name = name }, options: options).samples.map {
                try UsageSample($0)
            }
        }
    }
}
