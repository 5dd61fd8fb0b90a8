package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Operations`.
package struct OperationService: Covey_V1_Operations.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Operations",
        [
            RPC("Get", .tenant((.operation, .read)), .get("operations/{id}")),
            RPC("List", .tenant((.operation, .read)), .get("operations")),
            RPC("Watch", .tenant((.operation, .read)), .get("watch/operations/{id}", .events)),
            RPC("Cancel", .tenant((.operation, .change)), .post("operations/{id}/cancel")),
        ],
        models: [ModelForm(Covey_V1_Error.self, CoveyError.init), ModelForm(Covey_V1_Operation.self, Operation.init)])

    let context: ServiceContext

    package func get(
        request: Covey_V1_GetOperationRequest, context call: ServerContext
    ) async throws -> Covey_V1_Operation {
        Covey_V1_Operation(try await operation(request.tenant, request.id))
    }

    package func list(
        request: Covey_V1_ListOperationsRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListOperationsResponse {
        let listing = try await context.repositories.operations.list(try Tenant(named: request.tenant))
        let page = try Page(listing.items, size: request.pageSize, token: request.pageToken) {
            $0.metadata.id.description
        }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func watch(
        request: Covey_V1_WatchOperationRequest, response: RPCWriter<Covey_V1_Operation>, context call: ServerContext
    ) async throws {
        let operation = try await operation(request.tenant, request.id)
        let id = operation.metadata.id
        let feed = OperationFeed(operation)
        try await withThrowingTaskGroup(of: Bool.self) { group in
            group.addTask {
                defer { feed.finish() }
                try await follow(operation.metadata, into: feed)
                return false
            }
            group.addTask {
                do {
                    try await followProgress(of: operation, into: feed)
                } catch let error as CoveyError where error.code == .unavailable || error.code == .notFound {
                    // The node's figures are an extra; what is stored is still watched.
                }
                return false
            }
            group.addTask {
                try await reportObstacles(of: id, into: feed)
                return false
            }
            group.addTask {
                for await now in feed.states { try await response.write(Covey_V1_Operation(now)) }
                return true
            }
            // Once the last state is written, the node need not be waited for, nor does it count how that ends.
            while let written = try await group.next() {
                guard written else { continue }
                return group.cancelAll()
            }
        }
    }

    package func cancel(
        request: Covey_V1_CancelOperationRequest, context call: ServerContext
    ) async throws -> Covey_V1_Operation {
        let operation = try await operation(request.tenant, request.id)
        try Caller.acting.check(cancelling: operation, in: try Tenant(named: request.tenant))
        return Covey_V1_Operation(try await context.repositories.operations.requestCancel(operation.metadata.id))
    }

    private func followProgress(of operation: Operation, into feed: OperationFeed) async throws {
        guard let node = operation.spec.node else { return }
        let (id, tenant) = (operation.metadata.id, operation.metadata.tenant)
        do { try await context.gateway.progress(on: node, of: id) { feed.progress($0) } } catch let other as OnOtherNode
        {
            let request = Covey_V1_WatchOperationRequest.with { ($0.tenant, $0.id) = (tenant, "\(id)") }
            try await context.call(other) { client in
                try await Covey_V1_Operations.Client(wrapping: client).watch(request, options: PeerPool.streamOptions) {
                    for try await state in $0.messages { feed.progress(try Operation(state).status.stages) }
                }
            }
        }
    }

    /// Tells the caller while the operation waits for a silent node or for the scheduler.
    private func reportObstacles(of id: OperationID, into feed: OperationFeed) async throws {
        while true {
            // Most operations have finished by then, and cost no further read.
            try await Task.sleep(for: .seconds(2))
            do {
                feed.waiting(for: try await context.obstacle(of: try await context.repositories.operations.get(id)))
            } catch is CoveyError {
                // The watch reports what is wrong with the store or the operation.
            }
        }
    }

    private func follow(_ operation: CoveyModel.Metadata<Operation>, into feed: OperationFeed) async throws {
        let id = operation.id
        for try await change in context.repositories.operations.watch(operation) {
            switch change {
            case .listed(let listing):
                guard let now = listing.items.first(where: { $0.metadata.id == id }) else {
                    throw CoveyError.notFound("operation", id.description)
                }
                if feed.stored(now) { return }
            case .updated(let now):
                if now.metadata.id == id && feed.stored(now) { return }
            case .removed(let gone):
                if gone == id { throw CoveyError.notFound("operation", id.description) }
            case .setAside: continue
            }
        }
    }

    private func operation(_ tenant: String, _ id: String) async throws -> Operation {
        guard !id.isEmpty else { throw CoveyError(.invalid, "the request does not specify an operation") }
        return try await context.repositories.operations.get(try Tenant(named: tenant), id)
    }
}
