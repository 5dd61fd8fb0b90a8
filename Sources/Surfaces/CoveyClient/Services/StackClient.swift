internal import CoveyAPI
package import CoveyModel
internal import SwiftProtobuf

extension CoveyClient { package var stacks: StackClient { StackClient(client: self) } }

/// Stacks, Compose projects, and services that are part of neither.
package struct StackClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Stacks.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    package func list() async throws -> [StackSummary] {
        try await client.pages { token in
            let request = Covey_V1_ListStacksRequest.with {
                $0.tenant = tenant
                $0.pageToken = token
            }
            let answer = try await rpc.list(request, options: options)
            return (try answer.items.map { try StackSummary($0) }, answer.nextPageToken)
        }
    }

    package func declare(_ name: String, _ declaration: StackDeclaration) async throws {
        let request = Covey_V1_DeclareStackRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.declaration = declaration
        }
        _ = try await client.repeatable { try await rpc.declare(request, options: options) }
    }
}
