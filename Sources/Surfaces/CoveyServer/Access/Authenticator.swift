internal import CoveyHTTP
package import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories
internal import Crypto
internal import GRPCCore
internal import Synchronization

/// Verifies a JWT. Errors: ``ErrorCode/unauthenticated``.
package typealias JWTVerifier = @Sendable (String) async throws -> VerifiedClaims

/// What a remote user proves its identity with.
enum Credential: Sendable {
    /// An API token or a JWT.
    case bearer(String)
    /// The hash of the connection's client certificate.
    case certificate(String)
    /// The id of a token. Only a front end in this process can present it.
    case delegated(String)

    /// Nil if the call has none.
    init?(authorization header: String?, _ certificate: PeerCertificate?) throws {
        if let header {
            let words = header.split(separator: " ", maxSplits: 1)
            guard words.count == 2, words[0].lowercased() == "bearer" else {
                throw CoveyError(.unauthenticated, "the authorization header must be: Bearer TOKEN")
            }
            self = .bearer(String(words[1]))
        } else if let certificate {
            self = .certificate(try certificate.hash)
        } else {
            return nil
        }
    }
}

/// Finds out who is at the other end of a TCP connection.
package final class Authenticator: Sendable {
    /// What its errors are about. A registry that refuses a password has the same error code.
    static let subject = Problem.credential
    /// How long a verified JWT is not verified again.
    private static let jwtMemory = Duration.seconds(60)

    private let cache: AccessCache
    private let nodes: Nodes
    private let now: @Sendable () -> Timestamp
    private let verify: JWTVerifier?
    private let verified = Mutex<[SHA256Digest: (claims: VerifiedClaims, until: Timestamp)]>([:])

    init(_ cache: AccessCache, nodes: Nodes, now: @escaping @Sendable () -> Timestamp, verify: JWTVerifier?) {
        (self.cache, self.nodes, self.now, self.verify) = (cache, nodes, now, verify)
    }

    /// A node, whose certificate the handshake has verified, or the caller for whom it forwards.
    func caller(node: NodeID, _ metadata: GRPCCore.Metadata) async throws -> Caller {
        guard try await ifFound({ try await nodes.get(node) }) != nil else {
            throw CoveyError(.unauthenticated, "the client certificate is not that of a node of this cluster")
        }
        let forwarded = metadata[binaryValues: Caller.forwardedKey].first { _ in true }
        return try forwarded.map { try Caller(forwarded: $0, by: node) } ?? Caller(node: node)
    }

    /// A remote user, and a check that its credential still holds. A failure counts against its address.
    func logIn(
        _ authorization: String?, _ certificate: PeerCertificate?, from address: String, _ limiter: CallLimiter,
        delegated: String? = nil
    )
        async throws -> (Caller, MessageGate.Confirmation?)
    {
        do {
            let credential =
                try delegated.map(Credential.delegated) ?? Credential(authorization: authorization, certificate)
            let caller = try await caller(credential, isThorough: !limiter.isLockedOut(address))
            guard let credential else { return (caller, nil) }
            let confirm: MessageGate.Confirmation = {
                do { try await self.confirm(caller, credential) } catch let error as CoveyError
                    where error.code == .unauthenticated
                { throw error.about(Self.subject) }
            }
            return (caller, confirm)
        } catch let error as CoveyError where error.code == .unauthenticated {
            try limiter.noteFailure(from: address)
            throw error.about(Self.subject)
        }
    }

    /// Errors: ``ErrorCode/unauthenticated``.
    ///
    /// - Parameter isThorough: Whether an unknown credential is worth a read of the store or a signature check.
    func caller(_ credential: Credential?, isThorough: Bool = true) async throws -> Caller {
        switch credential {
        case nil:
            throw CoveyError(
                .unauthenticated, "the call has no credential", remedy: "set COVEY_TOKEN, or run covey login")
        case .certificate(let hash):
            return try await caller("client certificate", isThorough) { $0.token(certificate: hash) }
        case .delegated(let id): return try await caller("token", isThorough) { $0.token(id: id) }
        case .bearer(let text):
            guard let verify, !text.hasPrefix(APITokenText.prefix) else {
                let parts = try APITokenText(text)
                return try await caller("token", isThorough) { $0.token(parts) }
            }
            let claims = try await claims(of: text, isThorough ? verify : nil)
            let grantees = ["user:\(claims.user)"] + claims.groups.map { "group:\($0)" }
            let rights = Rights(of: grantees, try await cache.state(), expiresAt: claims.expiresAt)
            var caller = Caller("user:\(claims.user)", rights: rights)
            caller.claims = claims
            return caller
        }
    }

    /// Throws once a caller's credential has expired or been revoked, or it has lost a permission.
    func confirm(_ known: Caller, _ credential: Credential) async throws {
        guard let before = known.rights, try await caller(credential).rights?.cover(before) != true else { return }
        throw CoveyError(.denied, "\(known) lost a role during the call", remedy: "covey auth whoami shows your roles")
    }

    private func caller(_ noun: String, _ isThorough: Bool, _ find: (AccessState) -> APIToken?) async throws -> Caller {
        var state = try await cache.state()
        // It may have been created through another node a moment ago.
        if find(state) == nil, isThorough { state = try await cache.state(within: .zero) }
        let remedy = "ask an administrator for a new token"
        guard let token = find(state) else {
            throw CoveyError(.unauthenticated, "the \(noun) is unknown, or has been revoked", remedy: remedy)
        }
        guard token.spec.expiresAt > now() else {
            throw CoveyError(.unauthenticated, "the \(noun) expired at \(token.spec.expiresAt)", remedy: remedy)
        }
        var caller: Caller
        if let grantees = token.spec.grantees {
            guard verify != nil else { throw CoveyError(.unauthenticated, "this node accepts no OIDC users") }
            caller = Caller(
                token.status.createdBy, rights: Rights(of: grantees, state, expiresAt: token.spec.expiresAt))
        } else {
            let grant = RoleGrant(subject: token.subject, role: token.spec.role, tenant: token.metadata.tenant)
            caller = Caller(token.subject, rights: Rights([grant], state, expiresAt: token.spec.expiresAt))
        }
        caller.token = token
        return caller
    }

    private func claims(of jwt: String, _ verify: JWTVerifier?) async throws -> VerifiedClaims {
        let key = SHA256.hash(data: Array(jwt.utf8))
        if let known = verified.withLock({ $0[key] }), known.until > now() { return known.claims }
        guard let claims = try await verify?(jwt) else { throw CoveyError(.unauthenticated, "the JWT was not checked") }
        verified.withLock { verified in
            if verified.count >= 4096 { verified = [:] }
            verified[key] = (claims, min(claims.expiresAt, now().advanced(by: Self.jwtMemory)))
        }
        return claims
    }
}
