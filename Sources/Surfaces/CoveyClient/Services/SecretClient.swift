internal import CoveyAPI
package import CoveyModel
internal import SwiftProtobuf

extension CoveyClient { package var secrets: SecretClient { SecretClient(client: self) } }

/// Secrets. No call returns a value.
package struct SecretClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Secrets.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    package func create(_ name: String, value: SecretValue, hosts: [String] = [], labels: [String: String] = [:])
        async throws -> Secret
    {
        let request = Covey_V1_CreateSecretRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.value = value.text
            $0.hosts = hosts
            $0.labels = labels
        }
        return try await client.repeatable { try Secret(await rpc.create(request, options: options)) }
    }

    /// Empty hosts and nil labels keep the present ones.
    package func set(_ name: String, value: SecretValue, hosts: [String] = [], labels: [String: String]? = nil)
        async throws -> Secret
    {
        let request = Covey_V1_UpdateSecretRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.value = value.text
            $0.hosts = hosts
            $0.labels = labels ?? [:]
            $0.replaceLabels = labels != nil
        }
        return try await client.repeatable { try Secret(await rpc.update(request, options: options)) }
    }

    package func get(_ name: String) async throws -> Secret {
        let request = Covey_V1_GetSecretRequest.with {
            $0.tenant = tenant
            $0.name = name
        }
        return try await client.repeatable { try Secret(await rpc.get(request, options: options)) }
    }

    package func list() async throws -> [Secret] {
        try await client.pages { token in
            let request = Covey_V1_ListSecretsRequest.with {
                $0.tenant = tenant
                $0.pageToken = token
            }
            let answer = try await rpc.list(request, options: options)
            return (try answer.items.map { try Secret($0) }, answer.nextPageToken)
        }
    }

    /// Returns what cannot start without it.
    @discardableResult
    package func delete(_ name: String) async throws -> [ResourceReference] {
        let request = Covey_V1_DeleteSecretRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
        }
        return try await client.repeatable { try await rpc.delete(request, options: options) }.users.map { .init($0) }
    }

    package func rotateKey() async throws -> KeyRotation {
        let answer = try await client.once {
            try await rpc.rotateKey(Covey_V1_RotateSecretKeyRequest(), options: client.longOptions)
        }
        return KeyRotation(key: answer.key, unreadable: answer.unreadable)
    }
}
