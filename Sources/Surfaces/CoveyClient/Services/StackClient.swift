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

    /// Returns when the copy runs. Cancelling it removes the copy.
    package func fork(_ name: String, _ wanted: StackForkOptions) async throws -> StackForkReport {
        var request = Covey_V1_ForkStackRequest(wanted)
        request.tenant = tenant
        request.requestID = CoveyClient.requestID()
        request.name = name
        return try await client.once { [request] in StackForkReport(try await rpc.fork(request, options: streamOptions))
        }
    }

    /// Nil leaves a setting as it is, and a TTL of zero removes it.
    package func update(_ name: String, idle: IdleChange?, ttl: Duration?) async throws -> StackSummary {
        let request = Covey_V1_UpdateStackRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            if let idle { $0.idle = Google_Protobuf_Duration(idle) }
            if let ttl { $0.ttl = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
        }
        return try await client.repeatable { try StackSummary(try await rpc.update(request, options: options)) }
    }

    /// Returns when the stack is gone, with notes on what is in the trash and what has stayed.
    package func delete(_ name: String, volumes: Bool, purge: Bool) async throws -> [String] {
        let request = Covey_V1_DeleteStackRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.volumes = volumes
            $0.purge = purge
        }
        return try await client.once { try await rpc.delete(request, options: streamOptions) }.notes
    }

    /// - Parameter workloads: The VMs and services whose files are to be compared.
    package func applied(_ name: String, filesOf workloads: [String]) async throws -> AppliedStack {
        let request = Covey_V1_GetAppliedStackRequest.with {
            $0.tenant = tenant
            $0.name = name
            $0.workloads = workloads
        }
        return try await client.repeatable { AppliedStack(try await rpc.getApplied(request, options: options)) }
    }

    package func setApplied(_ name: String, _ values: AppliedValues) async throws {
        let request = Covey_V1_SetAppliedStackRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.resources = .init(values)
        }
        _ = try await client.repeatable { try await rpc.setApplied(request, options: options) }
    }

    /// Returns whether a kernel has to be imported first. Errors: all that the calls would refuse.
    package func check(_ name: String, _ calls: StackCheck) async throws -> Bool {
        var request = Covey_V1_CheckStackRequest(calls)
        request.tenant = tenant
        request.name = name
        return try await client.repeatable { [request] in try await rpc.check(request, options: options).lacksKernel }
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
