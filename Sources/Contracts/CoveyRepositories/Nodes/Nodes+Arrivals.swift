package import CoveyModel

extension Node {
    /// The reason of ``Condition/schedulable`` from a host's shutdown until the next start of its daemon.
    package static let shuttingDown = "ShuttingDown"

    /// Why nothing may arrive on it, as its operator is emptying it; nil otherwise.
    package var closure: String? {
        if spec.cordoned { return "is cordoned" }
        return status.conditions.contains { $0.reason == Self.shuttingDown } ? "is shutting down" : nil
    }

    /// Whether a volume's replica may be sent to it, if it is present.
    package var takesVolumeReplicas: Bool {
        closure == nil && status.address != nil
            && !status.conditions.contains { $0.type == .schedulable && $0.state == .no }
    }

    /// Errors: ``ErrorCode/conflict`` if it has a ``closure``.
    package func requireOpen() throws(CoveyError) {
        guard let closure else { return }
        throw CoveyError(
            .conflict, "node \(metadata.name) \(closure)", remedy: "choose another node",
            resource: ResourceReference("node", metadata.name))
    }
}

extension Nodes {
    /// Makes a transaction depend on a node being open, so that nothing arrives after a drain has listed its contents.
    func requireOpen(_ id: NodeID, _ draft: inout Draft) async throws {
        guard let entry = try await core.store.get(KeySpace.node(id)) else {
            throw CoveyError.notFound("node", id.description)
        }
        try decode(entry).requireOpen()
        draft.expect(entry)
    }
}
