import CoveyModel
import CoveyOIDC
import FoundationEssentials
import JWTKit
import Synchronization
import Testing

@Suite("JWTs of an OIDC issuer")
struct OIDCVerifierTests {
    struct Payload: JWTPayload {
        var iss = "https://id.example"
        var aud = ["other", "covey"]
        var sub: String? = "u1"
        var groups = ["dev"]
        var exp: Int? = 5000
        var nbf: Int?

        func verify(using algorithm: some JWTAlgorithm) {}
    }

    final class Issuer: Sendable {
        let keys = Mutex(["k1": ES256PrivateKey()])
        let seconds = Atomic<Int64>(1000)
        let fetches = Atomic(0)
        let isDown = Atomic(false)

        var verifier: OIDCVerifier {
            OIDCVerifier(OIDCSettings(issuer: "https://id.example")) {
                Timestamp(milliseconds: self.seconds.load(ordering: .relaxed) * 1000)
            } fetch: {
                Array(try self.answer($0).utf8)
            }
        }

        func answer(_ url: String) throws -> String {
            if isDown.load(ordering: .relaxed) { throw CoveyError(.unavailable, "down") }
            guard url == "https://id.example/keys" else {
                return #"{"issuer":"https://id.example","jwks_uri":"https://id.example/keys"}"#
            }
            fetches.add(1, ordering: .relaxed)
            let published = try keys.withLock(\.self).map { id, key in
                let (x, y) = try #require(key.parameters)
                return #"{"kty":"EC","crv":"P-256","kid":"\#(id)","x":"\#(x)","y":"\#(y)"}"#
            }
            return #"{"keys":[{"kty":"oct","k":"c2VjcmV0"},\#(published.joined(separator: ","))]}"#
        }

        func sign(_ id: String = "k1", _ change: (inout Payload) -> Void = { _ in }) async throws -> String {
            var payload = Payload()
            change(&payload)
            let (key, kid) = (keys.withLock { $0[id] } ?? ES256PrivateKey(), JWKIdentifier(string: id))
            return try await JWTKeyCollection().add(ecdsa: key, kid: kid).sign(payload, kid: kid)
        }
    }

    let issuer = Issuer()

    func refusal(_ verifier: OIDCVerifier, _ jwt: String) async -> String {
        await #expect(throws: CoveyError.self) { try await verifier.verify(jwt) }?.message ?? ""
    }

    @Test("a valid one gives its user and groups, and each wrong claim is named")
    func claims() async throws {
        let verifier = issuer.verifier
        #expect(
            try await verifier.verify(issuer.sign())
                == VerifiedClaims(user: "u1", groups: ["dev"], expiresAt: Timestamp(milliseconds: 5_000_000)))
        let cases: [(String, (inout Payload) -> Void)] = [
            ("not from", { $0.iss = "https://evil.example" }), ("audience", { $0.aud = ["other"] }),
            ("expired", { $0.exp = 1000 }), ("no expiry", { $0.exp = nil }), ("before", { $0.nbf = 2000 }),
            ("no claim sub", { $0.sub = nil }),
        ]
        for (reason, change) in cases {
            #expect(await refusal(verifier, try await issuer.sign("k1", change)).contains(reason))
        }
    }

    @Test("forged ones are refused, and neither flood the issuer nor lock out valid ones")
    func forged() async throws {
        let verifier = issuer.verifier
        let forgeries = [
            try await JWTKeyCollection().addUnsecuredNone(kid: "k1").sign(Payload(), kid: "k1"),
            try await JWTKeyCollection().add(
                hmac: "0123456789abcdef0123456789abcdef", digestAlgorithm: .sha256, kid: "k1"
            ).sign(Payload()),
            try await JWTKeyCollection().add(ecdsa: ES384PrivateKey(), kid: "k1").sign(Payload(), kid: "k1"),
            try await issuer.sign("unknown"), "", "a.b.c",
        ]
        for jwt in forgeries { #expect(await refusal(verifier, jwt).contains("not signed")) }
        #expect(try await verifier.verify(issuer.sign()).user == "u1")
        #expect(issuer.fetches.load(ordering: .relaxed) == 1)
    }

    @Test("a new key is fetched, a withdrawn one stops working, and an outage keeps the known ones")
    func rotation() async throws {
        let (verifier, old) = (issuer.verifier, try await issuer.sign())
        _ = try await verifier.verify(old)
        issuer.keys.withLock { $0 = ["k2": ES256PrivateKey()] }
        issuer.seconds.add(11, ordering: .relaxed)
        let new = try await issuer.sign("k2")
        #expect(try await verifier.verify(new).user == "u1")
        #expect(await refusal(verifier, old).contains("not signed"))
        issuer.isDown.store(true, ordering: .relaxed)
        issuer.seconds.add(700, ordering: .relaxed)
        #expect(try await verifier.verify(new).user == "u1")
        #expect(await refusal(issuer.verifier, new).contains("cannot get the keys"))
    }
}
