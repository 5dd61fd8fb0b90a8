package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Secrets`.
package struct SecretService: Covey_V1_Secrets.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Secrets",
        [
            RPC("Create", .tenant((.secret, .create)), .post("secrets")),
            RPC("Get", .tenant((.secret, .read)), .get("secrets/{name}")),
            RPC("List", .tenant((.secret, .read)), .get("secrets")),
            RPC("Update", .tenant((.secret, .change)), .patch("secrets/{name}")),
            RPC("Delete", .tenant((.secret, .delete)), .delete("secrets/{name}")),
            RPC("RotateKey", .cluster((.node, .change), (.secret, .change)), .post("secret-key/rotate")),
        ], models: [ModelForm(Covey_V1_Secret.self, Secret.init)])

    let context: ServiceContext

    package func create(request: Covey_V1_CreateSecretRequest, context call: ServerContext) async throws
        -> Covey_V1_Secret
    {
        try context.validation.check(labels: request.labels)
        let secret = try await vault().create(
            Tenant(named: request.tenant), name: request.name, labels: request.labels,
            spec: SecretSpec(hosts: request.hosts.map(HostPattern.init(checking:))), value: SecretValue(request.value),
            requestID: context.requestID(request.requestID))
        try await context.applySecrets(to: nil)
        return Covey_V1_Secret(secret)
    }

    package func get(request: Covey_V1_GetSecretRequest, context call: ServerContext) async throws -> Covey_V1_Secret {
        Covey_V1_Secret(try await context.repositories.secrets.get(Tenant(named: request.tenant), request.name))
    }

    package func list(request: Covey_V1_ListSecretsRequest, context call: ServerContext) async throws
        -> Covey_V1_ListSecretsResponse
    {
        let found = try await context.repositories.secrets.list(Tenant(named: request.tenant), labels: request.labels)
        let page = try Page(found.items, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with {
            $0.items = page.items.map { Covey_V1_Secret($0) }
            $0.nextPageToken = page.next
        }
    }

    package func update(request: Covey_V1_UpdateSecretRequest, context call: ServerContext) async throws
        -> Covey_V1_Secret
    {
        try context.validation.check(labels: request.labels)
        let secret = try await vault().set(
            Tenant(named: request.tenant), request.name, value: SecretValue(request.value),
            hosts: request.hosts.map(HostPattern.init(checking:)),
            labels: request.replaceLabels || !request.labels.isEmpty ? request.labels : nil,
            requestID: context.requestID(request.requestID))
        try await context.applySecrets(to: nil)
        return Covey_V1_Secret(secret)
    }

    package func delete(request: Covey_V1_DeleteSecretRequest, context call: ServerContext) async throws
        -> Covey_V1_DeleteSecretResponse
    {
        let repositories = context.repositories
        let tenant = try Tenant(named: request.tenant)
        let name = try await ifFound { try await repositories.secrets.get(tenant, request.name) }?.metadata.name
        try await repositories.secrets.remove(tenant, request.name, requestID: context.requestID(request.requestID))
        try await context.applySecrets(to: nil)
        let users = try await repositories.users(ofSecret: name ?? request.name, in: tenant).filter { user in
            Permission.Kind(rawValue: user.kind).map { Caller.acting.may(Permission($0, .read), in: tenant) } == true
        }
        return .with { $0.users = users.map { Covey_V1_ResourceReference($0) } }
    }

    package func rotateKey(request: Covey_V1_RotateSecretKeyRequest, context call: ServerContext) async throws
        -> Covey_V1_RotateSecretKeyResponse
    {
        let rotation = try await vault().rotate()
        return .with {
            $0.key = rotation.key
            $0.unreadable = rotation.unreadable
        }
    }

    private func vault() async throws -> SecretVault {
        try await context.repositories.nodes.require(.secrets)
        return SecretVault(context.repositories, keys: try context.settings.secretKeys.required)
    }
}
