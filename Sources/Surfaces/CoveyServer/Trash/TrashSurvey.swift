internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// What the trash of some nodes holds.
struct TrashSurvey: Sendable {
    struct Entry: Sendable {
        let node: NodeID
        var leak: Leak
    }

    private(set) var entries: [Entry] = []
    /// Why some nodes could not be asked.
    private(set) var errors: [CoveyError] = []

    /// - Parameters:
    ///   - name: A node's name or id; empty is all nodes.
    ///   - tenant: Nil is all tenants, and data whose tenant is not known.
    init(of name: String, in tenant: Tenant?, _ context: ServiceContext) async throws {
        let records = context.repositories.nodes
        var nodes = name.isEmpty ? try await records.list().items : [try await records.get(named: name)]
        // Another node has found the entry here, and has forwarded the call.
        if Caller.current?.node != nil { nodes.removeAll { $0.metadata.id != context.settings.node } }
        let silent = try await context.silent(among: nodes.map(\.metadata.id))
        for node in nodes.map(\.metadata).sorted(by: { $0.name < $1.name }) {
            do {
                guard !silent.contains(node.id) else {
                    throw CoveyError(
                        .unavailable, "node \(node.name) sends no heartbeats, so its trash cannot be read",
                        resource: ResourceReference("node", node.name), retryable: false)
                }
                for var leak in try await Self.list(node.id, context)
                where tenant == nil || leak.tenant == tenant?.description {
                    leak.node = node.name
                    entries.append(Entry(node: node.id, leak: leak))
                }
            } catch let error as CoveyError where error.code == .unavailable || error.code == .unsupported {
                errors.append(error)
            }
        }
    }

    /// What would be lost with these entries, such as `volume data`.
    var losses: [String] { entries.map(\.leak).filter { !$0.redundant }.map { $0.resource ?? $0.id } }

    /// Deletes all entries for good. Disks go before the images below them.
    func purge(_ context: ServiceContext) async throws {
        for entry in entries.sorted(by: { $0.leak.kind != "image" && $1.leak.kind == "image" }) {
            _ = try await ifFound {
                do {
                    try await context.bounded("purging \(entry.leak.id)") {
                        try await $0.purge(on: entry.node, leak: entry.leak.id)
                    }
                } catch let other as OnOtherNode {
                    _ = try await context.call(other) {
                        try await Covey_V1_Monitoring.Client(wrapping: $0).purgeLeak(
                            .with { $0.id = entry.leak.id }, options: PeerPool.options)
                    }
                }
            }
        }
    }

    private static func list(_ node: NodeID, _ context: ServiceContext) async throws -> [Leak] {
        do { return try await context.bounded("listing the trash") { try await $0.trash(on: node) } } catch let other
            as OnOtherNode
        {
            return try await context.call(other) {
                try await Covey_V1_Monitoring.Client(wrapping: $0).listTrash(.init(), options: PeerPool.options)
            }.items.map { Leak($0) }
        }
    }
}
