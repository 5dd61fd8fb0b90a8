package import CoveyModel

/// Roles, tokens and grants. Their changes are made one at a time, each on the whole of them.
package struct Access: Sendable {
    /// The most tokens, roles and grants that one tenant has together. Every node keeps all of them in memory.
    package static let limit = 1000

    /// Throws unless the caller may hand out a role. It is asked about the role that the transaction compares.
    package typealias RoleCheck = (Role) throws -> Void

    let core: RepositoryCore

    /// Reads all of them. It returns `known` if nothing has changed since, at the cost of one read.
    package func state(since known: AccessState? = nil) async throws -> AccessState {
        if let known, try await core.store.get(KeySpace.accessVersion)?.modRevision ?? .zero == known.version {
            return known
        }
        return AccessState(try await core.store.list(KeySpace.access).entries)
    }

    /// The API's CA. `make` creates it if there is none, or if it is the one that is `replacing`.
    package func authority(replacing: APIAuthority? = nil, make: () throws -> APIAuthority) async throws -> APIAuthority
    {
        try await core.settle("creating the API's CA") { () async throws -> APIAuthority? in
            let entry = try await core.store.get(KeySpace.accessCA)
            if let found = entry.flatMap({ try? APIAuthority.format.decode($0.value) }), found != replacing {
                return found
            }
            let made = try make()
            var draft = Draft()
            draft.compares.append(.modRevision(KeySpace.accessCA, entry?.modRevision ?? .zero))
            draft.put(KeySpace.accessCA, try APIAuthority.format.encode(made))
            draft.put(KeySpace.accessVersion, [])
            return try await core.store.transact(draft.transaction).succeeded ? made : nil
        }
    }

    /// Stores a token, and removes those of its tenant that expired more than a week ago.
    package func create(_ token: APIToken, secret: String?, check: RoleCheck) async throws {
        let (tenant, name) = (token.metadata.tenant, token.metadata.name)
        try Names.checkLabel(name, kind: "token")
        try await change(adding: tenant) { state, draft in
            let others = state.tokens.filter { $0.metadata.tenant == tenant }
            if others.contains(token) { return }
            guard !others.contains(where: { $0.metadata.name == name && $0.spec.expiresAt > core.now() }) else {
                throw CoveyError(
                    .conflict, "token \(name) already exists",
                    remedy: "choose another name, or revoke it: covey token rm \(name)",
                    resource: ResourceReference("token", name))
            }
            if let hash = token.spec.certificate, state.token(certificate: hash) != nil {
                throw CoveyError(
                    .conflict, "this certificate is already registered", remedy: "use one certificate for each token")
            }
            try check(try role(token.spec.role, in: tenant, state))
            let old = core.now().advanced(by: .seconds(-7 * 86400))
            for other in others.filter({ $0.spec.expiresAt < old && $0.metadata.name != name }).prefix(64) {
                draft.delete(KeySpace.token(other.metadata))
            }
            let record = TokenRecord(token: token, digest: secret.map(TokenRecord.digest))
            draft.put(KeySpace.token(token.metadata), try TokenRecord.format.encode(record))
        }
    }

    /// Stores a token that a JWT was exchanged for, and removes those of its tenant that have expired.
    package func create(exchanged token: APIToken, secret: String) async throws {
        let tenant = token.metadata.tenant
        try await change(adding: tenant) { state, draft in
            let others = state.tokens.filter { $0.metadata.tenant == tenant && $0.spec.grantees != nil }
            if others.contains(token) { return }
            let expired = others.filter { $0.spec.expiresAt <= core.now() }
            // The other half is left to the tenant's administrators.
            guard others.count - expired.count < Self.limit / 2 else {
                throw CoveyError(
                    .exhausted, "a tenant can have at most \(Self.limit / 2) exchanged tokens",
                    remedy: "use a shorter --ttl, or revoke some with covey token rm", retryable: false)
            }
            for other in expired.prefix(64) { draft.delete(KeySpace.token(other.metadata)) }
            let record = TokenRecord(token: token, digest: TokenRecord.digest(secret))
            draft.put(KeySpace.token(token.metadata), try TokenRecord.format.encode(record))
        }
    }

    /// Revokes a token; idempotent.
    package func remove(_ token: APIToken) async throws {
        try await change { state, draft in
            if state.tokens.contains(token) { draft.delete(KeySpace.token(token.metadata)) }
        }
    }

    /// Stores a role. Errors: ``ErrorCode/conflict`` if its name means another one there.
    package func create(_ role: Role) async throws {
        let (tenant, name) = (role.metadata.tenant, role.metadata.name)
        try Names.checkLabel(name, kind: "role")
        try await change(adding: tenant) { state, draft in
            guard let existing = state.role(name, in: tenant) else {
                return draft.put(KeySpace.role(role.metadata), try AccessState.roleFormat.encode(role))
            }
            guard existing.spec != role.spec || existing.metadata.tenant != tenant else { return }
            throw CoveyError(
                .conflict, "role \(name) already exists", remedy: "roles do not change; choose another name",
                resource: ResourceReference("role", name))
        }
    }

    /// Errors: ``ErrorCode/conflict`` for a built-in role, and for one that somebody has.
    package func remove(_ role: Role) async throws {
        let reference = ResourceReference("role", role.metadata.name)
        guard role.metadata.createdAt != nil else {
            throw CoveyError(
                .conflict, "\(reference) is built in", remedy: "revoke its grants instead", resource: reference)
        }
        try await change { state, draft in
            if let holder = state.holders(of: role).first {
                throw CoveyError(
                    .conflict, "\(holder.subject) has \(reference)",
                    remedy: "revoke it first; covey role inspect \(role.metadata.name) lists who has it",
                    resource: reference)
            }
            draft.delete(KeySpace.role(role.metadata))
        }
    }

    /// Gives a user or group a role; idempotent.
    package func grant(_ grant: RoleGrant, check: RoleCheck) async throws {
        try await change(adding: grant.tenant) { state, draft in
            try check(try role(grant.role, in: grant.tenant, state))
            draft.put(KeySpace.grant(grant), try AccessState.grantFormat.encode(grant))
        }
    }

    /// Takes a role away; idempotent.
    package func revoke(_ grant: RoleGrant) async throws {
        try await change { _, draft in draft.delete(KeySpace.grant(grant)) }
    }

    private func role(_ name: String, in tenant: String?, _ state: AccessState) throws -> Role {
        guard let role = state.role(name, in: tenant) else {
            throw CoveyError.notFound("role", String(name.prefix(64)), remedy: "list them with covey role ls")
        }
        return role
    }

    /// A change that adds to a tenant, which must exist until it is committed.
    private func change(adding tenant: String?, _ body: (AccessState, inout Draft) throws -> Void) async throws {
        try await core.settle("changing the access rules") { () async throws -> Void? in
            var draft = Draft()
            if let tenant, tenant != "\(Tenant.standard)" {
                guard let entry = try await core.store.get(KeySpace.tenant(tenant)) else {
                    throw CoveyError.notFound("tenant", tenant, remedy: "create it: covey tenant create \(tenant)")
                }
                draft.expect(entry)
            }
            guard try await core.store.list(KeySpace.access(tenant)).entries.count < Self.limit else {
                throw CoveyError(
                    .exhausted, "a tenant can have at most \(Self.limit) tokens, roles and grants",
                    remedy: "remove those that are not needed", retryable: false)
            }
            return try await attempt(draft, body)
        }
    }

    private func change(_ body: (AccessState, inout Draft) throws -> Void) async throws {
        try await core.settle("changing the access rules") { try await attempt(Draft(), body) }
    }

    private func attempt(_ draft: Draft, _ body: (AccessState, inout Draft) throws -> Void) async throws -> Void? {
        let state = try await state()
        var draft = draft
        try body(state, &draft)
        draft.compares.append(.modRevision(KeySpace.accessVersion, state.version))
        draft.put(KeySpace.accessVersion, [])
        return try await core.store.transact(draft.transaction).succeeded ? () : nil
    }
}
