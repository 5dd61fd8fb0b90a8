internal import CoveyAPI
internal import CoveyClient
internal import CoveyModel
internal import Crypto

/// The ids and tokens of sandboxes. Each names an API token and is signed by it, so any node can check it.
struct SandboxKeys: Sendable {
    /// What a token opens: commands and files, ports, or one upload for a template.
    enum Scope: String { case envd, traffic, upload }

    let api: any InProcessAPI

    /// The port and the sandbox of a host name `PORT-ID.DOMAIN`.
    static func route(host: String) -> (UInt16, String)? {
        let parts = host.prefix { $0 != "." && $0 != ":" }.lowercased().split(separator: "-", maxSplits: 1)
        guard parts.count == 2, let port = UInt16(parts[0]), parts[1].hasPrefix("s"),
            parts[1].dropFirst().prefix(while: \.isHexDigit).count == 36
        else { return nil }
        return (port, String(parts[1]))
    }

    /// `s`, the key's id, 10 digits from the seed, and 10 of a signature. The ids of forks may end with `-N`.
    func newID(key: String, seed: String?) async throws -> String {
        let stem = try await "s" + key + sign("seed \(seed ?? CoveyClient.requestID())", key).prefix(10)
        return try await stem + sign("id \(stem)", key).prefix(10)
    }

    /// The key that created a sandbox, while that is valid.
    func owner(of id: String) async throws -> String? {
        let key = String(id.dropFirst().prefix(16))
        guard let signature = try await api.signature(of: "id \(id.prefix(27))", by: key) else { return nil }
        return Self.areEqual(signature.prefix(10), id.dropFirst(27).prefix(10)) ? key : nil
    }

    func token(_ scope: Scope, for id: String, key: String) async throws -> String {
        try await key + sign("\(scope.rawValue) \(id)", key).prefix(40)
    }

    /// The key for which a token acts in this sandbox.
    func key(of token: String?, _ scope: Scope, for id: String) async throws -> String {
        guard let token, case let key = String(token.prefix(16)),
            try await Self.areEqual(self.token(scope, for: id, key: key), token)
        else { throw Self.refusal }
        return key
    }

    /// Makes a refused token a failed login, which is audited and rate-limited.
    func reportingFailure<T>(from peer: String, _ check: () async throws -> T) async throws -> T {
        do { return try await check() } catch let refusal as CoveyError where refusal.code == .unauthenticated {
            // A call without a credential is counted as one.
            do { _ = try await CoveyClient(api, for: .remote(address: peer, token: nil)) } catch let error as CoveyError
                where error.code == .unauthenticated
            {}
            throw refusal
        }
    }

    /// Comparing digests tells nothing by its timing.
    static func areEqual(_ one: some StringProtocol, _ other: some StringProtocol) -> Bool {
        SHA256.hash(data: Array(one.utf8)) == SHA256.hash(data: Array(other.utf8))
    }

    private func sign(_ text: String, _ key: String) async throws -> String {
        guard let signature = try await api.signature(of: text, by: key) else { throw Self.refusal }
        return signature
    }

    private static var refusal: CoveyError {
        CoveyError(
            .unauthenticated, "the access token is missing, is for another sandbox, or its API key was revoked",
            remedy: "connect to the sandbox with a valid API key")
    }
}
