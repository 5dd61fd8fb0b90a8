package import CoveyAPI
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Networks`.
package struct NetworkService: Covey_V1_Networks.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Networks",
        [
            RPC("Create", .tenant((.network, .create)), .post("networks")),
            RPC("Get", .tenant((.network, .read)), .get("networks/{name}")),
            RPC("List", .tenant((.network, .read)), .get("networks")),
            RPC("Update", .tenant((.network, .change)), .patch("networks/{name}")),
            RPC("Delete", .tenant((.network, .delete)), .delete("networks/{name}")),
        ], models: [ModelForm(Covey_V1_Network.self, Network.init)])

    let context: ServiceContext

    package func create(
        request: Covey_V1_CreateNetworkRequest, context call: ServerContext
    ) async throws -> Covey_V1_Network {
        let wish = try NetworkRequest(request)
        let facts = try await check(wish, in: Tenant(named: request.tenant))
        return Covey_V1_Network(
            try await context.repositories.networks.create(
                try Tenant(named: request.tenant), wish, avoiding: facts.routed, from: facts.pool,
                requestID: context.requestID(request.requestID)))
    }

    /// Refuses a network that the caller or this host cannot have.
    func check(_ wish: NetworkRequest, in tenant: Tenant) async throws -> NetworkHostFacts {
        try Caller.acting.check(wish, in: tenant)
        try Names.check(wish.name, kind: "network")
        try context.validation.check(labels: wish.labels)
        try await context.checkSupported(wish.egress)
        let facts = try await context.networks()
        guard wish.block6 == .none || facts.hasIPv6 else {
            throw CoveyError(
                .unsupported, "IPv6 is unavailable on this host", remedy: "omit --block6",
                resource: ResourceReference("network", wish.name))
        }
        return facts
    }

    package func get(
        request: Covey_V1_GetNetworkRequest, context call: ServerContext
    ) async throws -> Covey_V1_Network {
        Covey_V1_Network(
            try await context.repositories.networks.named(request.name, try Tenant(named: request.tenant)))
    }

    package func list(
        request: Covey_V1_ListNetworksRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListNetworksResponse {
        let found = try await context.repositories.networks.list(
            try Tenant(named: request.tenant), labels: request.labels)
        let page = try Page(found.items, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func update(
        request: Covey_V1_UpdateNetworkRequest, context call: ServerContext
    ) async throws -> Covey_V1_Network {
        let change = try NetworkChange(request)
        guard !change.isEmpty else {
            throw CoveyError(
                .invalid, "the request changes nothing", remedy: "covey network set --help lists the settings")
        }
        try Caller.acting.check(change, in: try Tenant(named: request.tenant))
        try await context.checkSupported(change.egress)
        let networks = context.repositories.networks
        let network = try await networks.named(request.name, try Tenant(named: request.tenant))
        let updated = try await networks.update(
            network.metadata.id, requestID: context.requestID(request.requestID), change)
        try await context.waitForNetworking(updated.metadata)
        return Covey_V1_Network(updated)
    }

    package func delete(
        request: Covey_V1_DeleteNetworkRequest, context call: ServerContext
    ) async throws -> Covey_V1_DeleteNetworkResponse {
        guard !request.name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a network") }
        try await context.repositories.networks.remove(
            try Tenant(named: request.tenant), request.name, requestID: context.requestID(request.requestID))
        return Covey_V1_DeleteNetworkResponse()
    }
}
