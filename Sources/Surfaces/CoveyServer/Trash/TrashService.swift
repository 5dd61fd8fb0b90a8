internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Trash`. What else a call needs depends on the entry's kind.
struct TrashService: Covey_V1_Trash.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Trash",
        [
            RPC("List", .tenantOrAll(.vm, .read), .get("trash")),
            RPC("Restore", MethodRule.tenantOrAll(.vm, .read).audited, .post("trash/{name}/restore")),
            RPC("Purge", MethodRule.tenantOrAll(.vm, .read).audited, .delete("trash/{name}")),
        ])

    let context: ServiceContext

    func list(request: Covey_V1_ListTrashEntriesRequest, context call: ServerContext) async throws
        -> Covey_V1_ListTrashEntriesResponse
    {
        let (entries, errors) = try await visible(to: request.tenant, on: request.node)
        return .with {
            $0.items = entries.map { Covey_V1_Leak($0.leak) }
            $0.errors = errors.map { Covey_V1_Error($0) }
        }
    }

    func purge(request: Covey_V1_PurgeTrashEntryRequest, context call: ServerContext) async throws
        -> Covey_V1_PurgeTrashEntryResponse
    {
        let isOperator = Caller.acting.may(Permission(.node, .delete), in: nil)
        if !isOperator { try requireForAnyKind(.delete, in: request.tenant) }
        let entry = try await find(request.name, byName: false, in: request.tenant, on: request.node)
        if !isOperator { try entry.leak.require(.delete) }
        try await context.bounded("purging \(entry.leak.id)") {
            try await $0.purge(on: entry.node, leak: entry.leak.id)
        }
        return .init()
    }

    func restore(request: Covey_V1_RestoreTrashEntryRequest, context call: ServerContext) async throws
        -> Covey_V1_RestoreTrashEntryResponse
    {
        try requireForAnyKind(.create, in: request.tenant)
        let entry = try await find(request.name, byName: true, in: request.tenant, on: request.node)
        try entry.leak.require(.create)
        try entry.leak.require(.use)
        let tenant = request.hasNewTenant ? try Tenant(request.newTenant) : nil
        if let tenant, "\(tenant)" != entry.leak.tenant { try MethodRule.clusterAdmin.admit(Caller.acting) }
        let name = request.hasNewName ? request.newName : nil
        guard request.replace else {
            let restored = try await recover(entry, as: name, in: tenant)
            return .with { $0.resource = .init(restored) }
        }
        guard entry.leak.kind == "volume", let name = name ?? entry.leak.formerName else {
            throw CoveyError(
                .invalid, "\(entry.leak.id) is not a volume with a name, so it cannot replace one",
                remedy: "restore it under another name with --as")
        }
        let owner = try tenant ?? entry.leak.tenant.map { try Tenant($0) } ?? .standard
        let notes = try await replace(
            name, in: owner, by: entry, disposal: Disposal(purge: false, discard: request.discard))
        return .with {
            $0.resource = .init(ResourceReference("volume", name))
            $0.notes = notes
        }
    }

    /// Refuses a caller that could act on no entry, before any node is asked.
    private func requireForAnyKind(_ verb: Permission.Verb, in name: String) throws {
        let tenant = try Tenant(named: name)
        let kinds: [Permission.Kind] = [.vm, .snapshot]
        if kinds.contains(where: { Caller.acting.may(Permission($0, verb), in: tenant) }) { return }
        try Caller.acting.require(Permission(.volume, verb), in: tenant)
    }

    private func replace(_ name: String, in tenant: Tenant, by entry: TrashSurvey.Entry, disposal: Disposal)
        async throws -> [String]
    {
        let volumes = context.repositories.volumes
        guard let old = try await volumes.list(tenant).items.first(where: { $0.metadata.name == name }) else {
            _ = try await recover(entry, as: name, in: tenant)
            return []
        }
        var swap = VolumeSwap(context: context, tenant: tenant, disposal: disposal)
        try await swap.aim(atServiceOf: old)
        try await swap.check(old)
        try await swap.checkTrash(for: [old])
        guard old.status.node == entry.node || swap.target == nil else {
            throw CoveyError(
                .conflict, "volume \(name) has moved to another node since", remedy: "restore the entry with --as")
        }
        // From here on, a failure leaves the data in a volume of this name.
        let spare = "\(name.prefix(100))-\(context.ids.next(Volume.self).tail(8))"
        _ = try await recover(entry, as: spare, in: tenant)
        return try await Caller.evenIfLeft { [swap] in
            let id = try await volumes.named(spare, tenant).metadata.id
            let replaced: [Volume]
            do { replaced = try await swap.swapIn([id: name]) } catch let error as CoveyError {
                throw error.with(context: "the entry is restored as volume \(spare), but has not replaced \(name)")
            }
            return try await swap.finish(replaced, by: [id])
        }
    }

    private func recover(_ entry: TrashSurvey.Entry, as name: String?, in tenant: Tenant?) async throws
        -> ResourceReference
    {
        try await context.bounded("restoring \(entry.leak.id)") {
            try await $0.recover(on: entry.node, leak: entry.leak.id, as: name, in: tenant)
        }
    }

    private func visible(to tenant: String, on node: String) async throws -> (
        entries: [TrashSurvey.Entry], errors: [CoveyError]
    ) {
        let caller = Caller.acting
        let scope = try caller.scope(named: tenant, for: Permission(.vm, .read))
        let survey = try await TrashSurvey(of: node, in: scope, context)
        if caller.may(Permission(.node, .read), in: nil) { return (survey.entries, survey.errors) }
        let entries = survey.entries.filter { entry in
            entry.leak.permissionKind.map { caller.may(Permission($0, .read), in: scope) } == true
        }
        // A path on the host is for its operator.
        return (
            entries.map { entry in
                var entry = entry
                entry.leak.name = entry.leak.id
                return entry
            }, survey.errors
        )
    }

    /// - Parameter byName: Whether the name of what an entry was selects the newest.
    private func find(_ id: String, byName: Bool, in tenant: String, on node: String) async throws -> TrashSurvey.Entry
    {
        let (entries, errors) = try await visible(to: tenant, on: node)
        let exact = entries.filter { $0.leak.id == id }
        if exact.count > 1 {
            let nodes = exact.compactMap(\.leak.node).joined(separator: ", ")
            throw CoveyError(.conflict, "\(id) is on the nodes \(nodes)", remedy: "choose one with --node")
        }
        if let entry = exact.first { return entry }
        // The newest may be on a node that could not be asked.
        if let error = errors.first { throw error }
        let home = try Tenant(named: tenant).description
        let named = entries.filter {
            byName && $0.leak.formerName == id && $0.leak.tenant == home && !$0.leak.redundant
        }
        guard Set(named.map(\.leak.kind)).count <= 1 else {
            throw CoveyError(
                .conflict, "the trash has several kinds of entry named \(id)", remedy: "use an ID of covey trash ls")
        }
        guard let newest = named.max(by: { $0.leak.precedes($1.leak) }) else {
            if let other = entries.last(where: { $0.leak.formerName == id && $0.leak.tenant == home }) {
                throw CoveyError(.invalid, "the entry of \(id) must be named by its ID", remedy: "use \(other.leak.id)")
            }
            throw CoveyError.notFound("trash entry", id, remedy: "list them: covey trash ls")
        }
        return newest
    }
}

extension Leak {
    /// Nil for what only a cluster's administrator may restore.
    fileprivate var permissionKind: Permission.Kind? {
        switch DataKind(rawValue: kind) {
        case .volume: .volume
        case .snapshot: .snapshot
        case .image, .kernel: nil
        case .vm, .replica, nil: .vm
        }
    }

    /// Errors: ``ErrorCode/denied``.
    fileprivate func require(_ verb: Permission.Verb) throws {
        guard let permissionKind, let tenant else { return try MethodRule.clusterAdmin.admit(Caller.acting) }
        try Caller.acting.require(
            Permission(permissionKind, verb), in: try Tenant(tenant), for: "this entry of the trash")
    }
}
