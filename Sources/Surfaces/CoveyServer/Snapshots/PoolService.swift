package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Pools`.
package struct PoolService: Covey_V1_Pools.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Pools",
        [
            RPC("Create", .tenant((.pool, .create), (.snapshot, .use), (.vm, .create)), .post("pools")),
            RPC("Get", .tenant((.pool, .read)), .get("pools/{name}")),
            RPC("List", .tenant((.pool, .read)), .get("pools")),
            RPC("Resize", .tenant((.pool, .change), (.vm, .create)), .post("pools/{name}/resize")),
            RPC("Delete", .tenant((.pool, .delete)), .delete("pools/{name}")),
            RPC("Take", .tenant((.pool, .use), (.vm, .create)), .post("pools/{name}/take")),
        ], models: [ModelForm(Covey_V1_Pool.self, Pool.init)])

    let context: ServiceContext

    package func create(
        request: Covey_V1_CreatePoolRequest, context call: ServerContext
    ) async throws -> Covey_V1_Pool {
        try context.validation.check(labels: request.labels)
        let tenant = try Tenant(named: request.tenant)
        let snapshot = try await context.snapshotToRun(request.tenant, request.snapshot)
        let spec = try PoolSpec(
            snapshot: snapshot.metadata.id, snapshotName: snapshot.metadata.name,
            size: try Int(wire: request.size, "size"))
        try await context.repositories.tenants.checkAdmissible(snapshot.spec.content, count: spec.size, in: tenant)
        return Covey_V1_Pool(
            try await context.repositories.pools.create(
                tenant, name: request.name, labels: request.labels, spec: spec,
                requestID: context.requestID(request.requestID)))
    }

    package func get(request: Covey_V1_GetPoolRequest, context call: ServerContext) async throws -> Covey_V1_Pool {
        Covey_V1_Pool(try await pool(request.tenant, request.name))
    }

    package func list(
        request: Covey_V1_ListPoolsRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListPoolsResponse {
        let found = try await context.repositories.pools.list(try Tenant(named: request.tenant), labels: request.labels)
        let page = try Page(found.items, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func resize(
        request: Covey_V1_ResizePoolRequest, context call: ServerContext
    ) async throws -> Covey_V1_Pool {
        let pool = try await pool(request.tenant, request.name)
        let size = try Int(wire: request.size, "size")
        try PoolSpec.check(size: size)
        if size > pool.spec.size {
            let content = try await context.repositories.snapshots.get(pool.spec.snapshot).spec.content
            try await context.repositories.tenants.checkAdmissible(
                content, count: size, in: try Tenant(named: request.tenant))
        }
        return Covey_V1_Pool(
            try await context.repositories.pools.resize(
                pool.metadata.id, to: size,
                requestID: context.requestID(request.requestID)))
    }

    package func delete(
        request: Covey_V1_DeletePoolRequest, context call: ServerContext
    ) async throws -> Covey_V1_DeletePoolResponse {
        guard !request.name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a pool") }
        try await context.repositories.pools.remove(
            try Tenant(named: request.tenant), request.name, requestID: context.requestID(request.requestID))
        return Covey_V1_DeletePoolResponse()
    }

    package func take(
        request: Covey_V1_TakeFromPoolRequest, context call: ServerContext
    ) async throws -> Covey_V1_VirtualMachineMutation {
        let claim = try PoolClaim(request)
        try context.validation.check(claim)
        try await context.grantSecrets(of: claim, in: Tenant(named: request.tenant))
        if claim.onExpiry != nil || claim.isolated { try await context.repositories.nodes.require(.sandboxes) }
        let pool = try await pool(request.tenant, request.name)
        let requestID = context.requestID(request.requestID)
        let name =
            request.hasNewName
            ? request.newName : try MachineResolution.name(image: pool.metadata.name, requestID: requestID)
        var boot: String?
        if let node = pool.status.node { boot = try await context.repositories.nodes.get(node).status.bootID }
        let taken = try await context.repositories.pools.take(
            pool, as: name, claim, boot: boot, requestID: requestID)
        let made: (machine: VirtualMachine, operation: CoveyModel.Operation)
        if let taken {
            made = taken
        } else {
            let snapshot = try await context.repositories.snapshots.get(pool.spec.snapshot)
            var content = try await context.repositories.content(of: snapshot)
            claim.apply(to: &content)
            made = try await context.repositories.machines.create(
                try Tenant(named: request.tenant), name: name, labels: claim.labels, spec: content,
                node: snapshot.status.node ?? context.settings.node, ttl: claim.ttl, requestID: requestID)
            try await context.repositories.pools.countWait(pool.metadata.id)
        }
        return .with { ($0.virtualMachine, $0.operation) = (.init(made.machine), .init(made.operation)) }
    }

    private func pool(_ tenant: String, _ name: String) async throws -> Pool {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a pool") }
        let pool = try await context.repositories.pools.get(try Tenant(named: tenant), name)
        if MethodRule.current?.usesWorkload == true {
            _ = try await ifFound { try await context.snapshotToRun(tenant, "\(pool.spec.snapshot)") }
        }
        return pool
    }
}
