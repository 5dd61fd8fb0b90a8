package import CoveyModel

extension Nodes {
    private static let auditFormat = RecordFormat<AuditHead>("node.audit")

    /// The last head that a node has stored of its audit log.
    package func auditHead(of node: NodeID) async throws -> AuditHead? {
        try await core.store.get(KeySpace.auditHead(node)).flatMap { try? Self.auditFormat.decode($0.value) }
    }

    /// Does nothing if the node has been removed.
    package func store(_ head: AuditHead, of node: NodeID) async throws {
        // After a power cut the stored head may be an earlier one, which the log still contains.
        _ = try await core.forProgress.store.transact(
            Transaction(
                compares: [.exists(KeySpace.node(node))],
                success: [.put(KeySpace.auditHead(node), try Self.auditFormat.encode(head))]))
    }
}
