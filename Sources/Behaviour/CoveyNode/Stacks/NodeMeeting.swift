internal import CoveyModel
internal import CoveyRepositories

/// Lets the nodes that copy one stack wait for each other, through the stages of their operations.
struct NodeMeeting: Sendable {
    let operation: Operation
    /// The operations of all nodes.
    let peers: [OperationID]
    let operations: Operations

    /// Returns when all have reached a stage.
    ///
    /// - Parameter watch: Runs meanwhile, and gives up by throwing.
    func meet(at name: String, watch: @escaping @Sendable () async throws -> Void) async throws {
        let others = peers.filter { $0 != operation.metadata.id }
        guard !others.isEmpty else { return }
        let stage = OperationStage(name: name, state: .done)
        try await operations.updateStatus(operation.metadata.id) { status in
            if !status.stages.contains(stage) { status.stages.append(stage) }
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { for peer in others { try await wait(for: peer, toReach: stage) } }
            group.addTask(operation: watch)
            try await group.next()
        }
    }

    private func wait(for peer: OperationID, toReach stage: OperationStage) async throws {
        var metadata = operation.metadata
        metadata.id = peer
        for try await _ in operations.watch(metadata) {
            // It may not have been created yet.
            guard let status = try await ifFound({ try await operations.get(peer) })?.status else { continue }
            if status.state == .failed || status.state == .cancelled {
                throw status.error ?? CoveyError(.cancelled, "another node's share was cancelled")
            }
            if status.stages.contains(stage) { return }
        }
        throw CancellationError()
    }
}
