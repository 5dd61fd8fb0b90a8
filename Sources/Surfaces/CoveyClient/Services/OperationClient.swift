internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var operations: OperationClient { OperationClient(client: self) } }

/// Operations.
package struct OperationClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Operations.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// An operation by id.
    package func get(_ id: String) async throws -> Operation {
        let request = Covey_V1_GetOperationRequest.with { ($0.tenant, $0.id) = (tenant, id) }
        return try await client.repeatable { try Operation(try await rpc.get(request, options: options)) }
    }

    /// All operations, oldest first.
    package func list() async throws -> [Operation] {
        try await client.pages { token in
            let message = Covey_V1_ListOperationsRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            let answer = try await rpc.list(message, options: options)
            return (try answer.items.map { try Operation($0) }, answer.nextPageToken)
        }
    }

    /// Tells `change` of an operation now and after each change, until it is over. Returns its last state.
    /// The watch survives a restart of the daemon.
    package func watch(
        _ id: String, _ change: @escaping @Sendable (Operation) async throws -> Void = { _ in }
    ) async throws -> Operation {
        try await client.reconnecting { try await watchOnce(id, change) }
    }

    private func watchOnce(
        _ id: String, _ change: @escaping @Sendable (Operation) async throws -> Void
    ) async throws -> Operation {
        let request = Covey_V1_WatchOperationRequest.with { ($0.tenant, $0.id) = (tenant, id) }
        let last = try await client.once {
            try await rpc.watch(request, options: streamOptions) { response -> Operation? in
                var last: Operation?
                for try await message in response.messages {
                    let operation = try Operation(message)
                    client.outage.end()
                    last = operation
                    try await change(operation)
                }
                return last
            }
        }
        guard let last, last.status.state.isFinal else {
            throw CoveyError(.unavailable, "the daemon closed the watch of operation \(id)")
        }
        return last
    }

    /// Waits until an operation has succeeded. Errors: the operation's own; ``ErrorCode/cancelled``.
    @discardableResult
    package func finish(
        _ operation: Operation, _ change: @escaping @Sendable (Operation) async throws -> Void = { _ in }
    ) async throws -> Operation {
        let last = try await watch(operation.metadata.id.description, change)
        switch last.status.state {
        case .succeeded: return last
        case .cancelled:
            throw last.status.error ?? CoveyError(.cancelled, "the operation on \(last.spec.target) was cancelled")
        case .failed, .pending, .running:
            throw last.status.error ?? CoveyError(.failure, "the operation on \(last.spec.target) failed")
        }
    }

    /// Waits for a mutation's operation, if it has one. Returns the subject as it was when the mutation was stored.
    @discardableResult
    package func complete<Subject>(_ mutation: Mutation<Subject>) async throws -> Subject {
        if let operation = mutation.operation { try await finish(operation) }
        return mutation.subject
    }

    /// Asks for an operation to be taken back.
    package func cancel(_ id: String, requestID: String = CoveyClient.requestID()) async throws -> Operation {
        // Somebody who interrupts a command does not want to wait for the daemon to come back.
        if let reason = client.endpoint.flatMap(CoveyClient.unreachable) { throw reason }
        let request = Covey_V1_CancelOperationRequest.with {
            ($0.tenant, $0.requestID, $0.id) = (tenant, requestID, id)
        }
        return try await client.repeatable { try Operation(try await rpc.cancel(request, options: options)) }
    }
}
