internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// E2B's secrets are the tenant's. They have no hosts: each sandbox's network rules say where they go.
struct SecretRoutes {
    private static let idPrefix = "sec_"

    let call: ControlCall

    private var secrets: SecretClient { call.client.secrets }

    func create() async throws {
        try call.body.allow("name", "value", "metadata")
        let name = try call.body.text("name")?.lowercased() ?? ""
        guard !name.hasPrefix(Self.idPrefix) else {
            throw CoveyError(
                .invalid, "only the ids of secrets begin with \(Self.idPrefix)", remedy: "use another name")
        }
        try await call.exchange.reply(
            .created, json(secrets.create(name, value: value(), labels: call.body.pairs("metadata"))))
    }

    func update(_ id: String) async throws {
        try call.body.allow("value", "metadata")
        let labels = call.body.members["metadata"] == nil ? nil : try call.body.pairs("metadata")
        try await call.exchange.reply(.ok, json(secrets.set(reference(id), value: value(), labels: labels)))
    }

    func get(_ id: String) async throws { try await call.exchange.reply(.ok, json(secrets.get(reference(id)))) }

    func list() async throws {
        try await Listing(call: call).page(secrets.list(), key: { "\($0.metadata.id)" }, json: json)
    }

    func delete(_ id: String) async throws { try await secrets.delete(reference(id)) }

    private func value() throws -> SecretValue { SecretValue(try call.body.text("value") ?? "") }

    private func reference(_ id: String) -> String { id.trimmingPrefix(Self.idPrefix).lowercased() }

    private func json(_ secret: Secret) -> JSONValue {
        let metadata = secret.metadata
        return .fields([
            "secretID": "\(Self.idPrefix)\(metadata.id)", "name": metadata.name, "currentVersion": metadata.generation,
            "metadata": metadata.labels, "createdAt": "\(metadata.createdAt)",
            "updatedAt": "\(secret.status.updatedAt)",
            "placeholder": "\(NetworkRules.secretPrefix)\(metadata.name)}",
        ])
    }
}
