internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var audit: AuditClient { AuditClient(client: self) } }

/// The audit log.
package struct AuditClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Audit.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// The newest matching entries of all nodes, and why those of some are missing.
    package func list(_ filter: AuditFilter) async throws -> (entries: [AuditEntry], unreachable: [String: String]) {
        let answer = try await client.repeatable { try await rpc.list(.init(filter), options: client.longOptions) }
        return (try answer.items.map { try AuditEntry($0) }, answer.unreachable)
    }

    /// Checks the audit log of every node.
    package func verify() async throws -> [AuditVerdict] {
        try await client.repeatable { try await rpc.verify(.init(), options: client.longOptions) }.items.map {
            AuditVerdict(node: $0.node, entries: $0.entries, problems: $0.problems)
        }
    }
}
