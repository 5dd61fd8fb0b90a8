package import CoveyModel
internal import FoundationEssentials
internal import JWTKit

/// Verifies the JWTs of one OpenID Connect issuer with the keys that it publishes.
package actor OIDCVerifier {
    /// Gets the body at a URL.
    package typealias Fetch = @Sendable (String) async throws -> [UInt8]

    /// After this long the keys are fetched again, so that a withdrawn one stops working.
    private static let keyLifetime = Duration.seconds(600)
    /// JWTs that do not verify make it ask the issuer at most this often.
    private static let fetchInterval = Duration.seconds(10)
    /// How far the issuer's clock may be ahead.
    private static let skew = Duration.seconds(60)

    private let settings: OIDCSettings
    private let now: @Sendable () -> Timestamp
    private let fetch: Fetch
    private var keys: JWTKeyCollection?
    private var lastFetch: (time: Timestamp, task: Task<JWTKeyCollection, any Error>)?

    /// Fetches nothing until the first JWT comes.
    package init(_ settings: OIDCSettings, now: @escaping @Sendable () -> Timestamp, fetch: @escaping Fetch) {
        (self.settings, self.now, self.fetch) = (settings, now, fetch)
    }

    /// Errors: ``ErrorCode/unauthenticated``; ``ErrorCode/unavailable`` if the issuer has never answered.
    package func verify(_ jwt: String) async throws -> VerifiedClaims {
        var signed = try? await keys(within: Self.keyLifetime).verify(jwt, as: Claims.self)
        if signed == nil {
            // The issuer may have a new key.
            let newest = try await keys(within: Self.fetchInterval)
            signed = try? await newest.verify(jwt, as: Claims.self)
        }
        guard let claims = signed else { throw refusal("is not signed by \(settings.issuer)") }
        guard claims.texts["iss"] == [settings.issuer] else { throw refusal("is not from \(settings.issuer)") }
        guard claims.texts["aud"]?.contains(settings.audience) == true else {
            throw refusal("is not for the audience \(settings.audience)")
        }
        guard let end = claims.times["exp"] else { throw refusal("has no expiry") }
        guard end > now() else { throw refusal("expired at \(end)") }
        if let start = claims.times["nbf"], start > now().advanced(by: Self.skew) {
            throw refusal("is not valid before \(start)")
        }
        guard let users = claims.texts[settings.userClaim], users.count == 1, let user = users.first, !user.isEmpty
        else { throw refusal("has no claim \(settings.userClaim)") }
        guard settings.userClaim != "email" || !claims.hasUnverifiedEmail else {
            throw refusal("has an email address that is not verified")
        }
        return VerifiedClaims(user: user, groups: claims.texts[settings.groupsClaim] ?? [], expiresAt: end)
    }

    private func refusal(_ problem: String) -> CoveyError {
        CoveyError(.unauthenticated, "the JWT \(problem)", remedy: "get a new one from the issuer")
    }

    /// While the issuer does not answer, the keys that it gave last stay in use.
    private func keys(within age: Duration) async throws -> JWTKeyCollection {
        let task: Task<JWTKeyCollection, any Error>
        if let lastFetch, lastFetch.time.advanced(by: age) > now() {
            task = lastFetch.task
        } else {
            task = Task { [settings, fetch] in try await Self.discover(settings.issuer, fetch) }
            lastFetch = (now(), task)
        }
        do {
            let fetched = try await task.value
            keys = fetched
            return fetched
        } catch {
            if let keys { return keys }
            throw CoveyError(
                .unavailable, "cannot get the keys of the OIDC issuer \(settings.issuer): \(error)",
                remedy: "check the settings oidc.issuer and oidc.ca", retryable: false)
        }
    }

    private static func discover(_ issuer: String, _ fetch: Fetch) async throws -> JWTKeyCollection {
        struct Discovery: Decodable {
            enum CodingKeys: String, CodingKey {
                case issuer
                case keys = "jwks_uri"
            }

            let issuer: String
            let keys: String
        }
        struct KeySet: Decodable { let keys: [Lenient<JWK>] }

        let url = (issuer.hasSuffix("/") ? issuer : issuer + "/") + ".well-known/openid-configuration"
        let discovery = try JSONDecoder().decode(Discovery.self, from: Data(try await fetch(url)))
        guard discovery.issuer == issuer, discovery.keys.hasPrefix("https://") else {
            throw CoveyError(.invalid, "\(url) names another issuer, or keys without TLS")
        }
        let collection = JWTKeyCollection()
        for entry in try JSONDecoder().decode(KeySet.self, from: Data(try await fetch(discovery.keys))).keys {
            guard var key = entry.value else { continue }
            // Otherwise the first JWT, even a forged one, would choose the key's algorithm for all that follow.
            key.algorithm = key.algorithm ?? algorithms[key.curve?.rawValue ?? key.keyType.rawValue]
            key.keyIdentifier = key.keyIdentifier ?? "default"
            if key.algorithm != nil, key.algorithm != .rsaOAEP { _ = try? await collection.add(jwk: key) }
        }
        return collection
    }

    private static let algorithms: [String: JWK.Algorithm] = [
        "RSA": .rs256, "P-256": .es256, "P-384": .es384, "P-521": .es512, "Ed25519": .eddsa,
    ]
}

/// A value that is skipped if it has another form.
private struct Lenient<Value: Decodable>: Decodable {
    let value: Value?

    init(from decoder: any Decoder) { value = try? Value(from: decoder) }
}

/// The claims of a JWT that are text, lists of text or times.
private struct Claims: JWTPayload {
    let texts: [String: [String]]
    let times: [String: Timestamp]
    let hasUnverifiedEmail: Bool

    init(from decoder: any Decoder) throws {
        func all<Value: Decodable>(_: Value.Type) throws -> [String: Value] {
            try [String: Lenient<Value>](from: decoder).compactMapValues(\.value)
        }
        texts = try all([String].self).merging(try all(String.self).mapValues { [$0] }) { $1 }
        // Up to the year 9999.
        times = try all(Double.self).mapValues { Timestamp(milliseconds: Int64(max(0, min($0, 253e9)) * 1000)) }
        hasUnverifiedEmail = try all(Bool.self)["email_verified"] == false || texts["email_verified"] == ["false"]
    }

    func encode(to encoder: any Encoder) throws { try texts.encode(to: encoder) }

    /// ``OIDCVerifier`` checks the claims, with its own clock.
    func verify(using algorithm: some JWTAlgorithm) {}
}
