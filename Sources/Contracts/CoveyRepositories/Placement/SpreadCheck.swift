internal import CoveyModel

/// Checks a VM's required spread rules again in the transaction that binds it.
///
/// Placement, migration and failover each choose a node by their own view, which the others may have outdated.
struct SpreadCheck {
    let core: RepositoryCore

    /// Errors: ``ErrorCode/conflict`` if a member of one of its groups is too close to the node.
    func admit(_ machine: VirtualMachine, to target: NodeID, _ draft: inout Draft) async throws {
        let (metadata, rules) = (machine.metadata, machine.spec.placement?.spread.filter(\.required) ?? [])
        guard !rules.isEmpty else { return }
        draft.compares.append(
            .modRevision(KeySpace.spread, try await core.store.get(KeySpace.spread)?.modRevision ?? .zero))
        draft.put(KeySpace.spread, [])
        let nodes = try await Nodes(core: core).list().items
        guard let here = nodes.first(where: { $0.metadata.id == target }) else { return }
        for rule in rules {
            let label = rule.domain.rawValue
            let near =
                rule.domain == .node
                ? [here] : nodes.filter { $0.metadata.labels[label] == here.metadata.labels[label] }
            for node in near.map(\.metadata) {
                let held = try await Reservations(core: core).list(KeySpace.reservations(node.id))[node.id] ?? []
                let isTaken = held.contains { other in
                    other.machine != metadata.id && other.tenant == metadata.tenant
                        && other.placement?.groups.contains(rule.group) == true
                }
                guard isTaken else { continue }
                throw CoveyError(
                    .conflict, "node \(node.name) has a VM of group \(rule.group)", remedy: "choose another node",
                    resource: ResourceReference("vm", metadata.name))
            }
        }
    }
}
