/// The name of a role or token, and where it applies.
package struct AccessMetadata: Hashable, Codable, Sendable {
    /// A token's public id.
    package var id: String?
    /// Its name.
    package var name: String
    /// Its tenant; nil is all tenants.
    package var tenant: String?
    /// When it was created; nil for a built-in role.
    package var createdAt: Timestamp?

    /// Puts the parts together.
    package init(id: String? = nil, name: String, tenant: String?, createdAt: Timestamp?) {
        (self.id, self.name, self.tenant, self.createdAt) = (id, name, tenant, createdAt)
    }
}

/// A named set of permissions. It never changes, so that a token never gains more than its creator had.
package struct Role: Hashable, Codable, Sendable {
    /// What it allows.
    package struct Spec: Hashable, Codable, Sendable {
        /// As text, since a newer version may know more of them.
        package var permissions: [String]
    }

    /// Who has it.
    package struct Status: Hashable, Codable, Sendable {
        /// Its grants to users and groups. Tokens name their role themselves.
        package var grants: [RoleGrant] = []
    }

    /// The role that may do everything, in every tenant.
    package static let clusterAdmin = "cluster-admin"

    /// The roles that always exist. Each includes the one before it.
    package static let builtIn: [Role] = {
        func all(_ kinds: [Permission.Kind]) -> [Permission] {
            kinds.flatMap { kind in kind.verbs.map { Permission(kind, $0) } }
        }
        let viewer = (Permission.Kind.workloads + [.tenant, .node, .metrics]).map { Permission($0, .read) }
        let worker = viewer + all(Permission.Kind.workloads)
        let admin = worker + all([.token, .role]) + [Permission(.audit, .read)]
        return [
            ("viewer", viewer), ("operator", worker), ("admin", admin), (clusterAdmin, all(Permission.Kind.allCases)),
        ]
        .map { Role(AccessMetadata(name: $0, tenant: nil, createdAt: nil), permissions: $1.map(\.description)) }
    }()

    /// Its name, and the tenant that can use it.
    package var metadata: AccessMetadata
    /// What it allows.
    package var spec: Spec
    /// Who has it.
    package var status = Status()

    /// A role that nobody has.
    package init(_ metadata: AccessMetadata, permissions: [String]) {
        (self.metadata, spec) = (metadata, Spec(permissions: Set(permissions).sorted()))
    }

    /// The permissions that this version knows.
    package var permissions: Set<Permission> { Set(spec.permissions.flatMap { (try? Permission.parse($0)) ?? [] }) }
}

/// A role that somebody has in a tenant.
package struct RoleGrant: Hashable, Codable, Sendable {
    /// `user:NAME` or `group:NAME` of the OIDC issuer, or `token:ID`.
    package var subject: String
    /// The role's name.
    package var role: String
    /// The tenant; nil is all tenants.
    package var tenant: String?

    /// Puts the parts together.
    package init(subject: String, role: String, tenant: String?) {
        (self.subject, self.role, self.tenant) = (subject, role, tenant)
    }
}

/// An API token or a registered client certificate, without its secret.
package struct APIToken: Hashable, Codable, Sendable {
    /// What it is good for.
    package struct Spec: Hashable, Codable, Sendable {
        /// The role's name.
        package var role: String
        /// When it stops working.
        package var expiresAt: Timestamp
        /// The SHA-256 of the client certificate that is the credential; nil if a secret is.
        package var certificate: String?
        /// For a token that a JWT was exchanged for: the user and groups whose grants it has, in place of ``role``.
        package var grantees: [String]?

        /// Puts the parts together.
        package init(role: String, expiresAt: Timestamp, certificate: String? = nil) {
            (self.role, self.expiresAt, self.certificate) = (role, expiresAt, certificate)
        }
    }

    /// Where it came from.
    package struct Status: Hashable, Codable, Sendable {
        /// The subject that created it.
        package var createdBy: String
    }

    /// Its id, name and tenant.
    package var metadata: AccessMetadata
    /// What it is good for.
    package var spec: Spec
    /// Where it came from.
    package var status: Status

    /// Puts the parts together.
    package init(_ metadata: AccessMetadata, _ spec: Spec, createdBy: String) {
        (self.metadata, self.spec, status) = (metadata, spec, Status(createdBy: createdBy))
    }

    /// How the name of a console session's token begins.
    package static let consolePrefix = "console-"

    /// Whether it was created for one login to the web console.
    package var isConsoleSession: Bool { metadata.name.hasPrefix(Self.consolePrefix) }

    /// `token:TENANT/NAME`, or `token:NAME` for all tenants.
    package var subject: String { "token:" + (metadata.tenant.map { "\($0)/" } ?? "") + metadata.name }
}

/// Who the daemon takes a caller for.
package struct CallerIdentity: Hashable, Codable, Sendable {
    /// As in the audit log.
    package var subject: String
    /// The tenant of calls that name none.
    package var tenant: String
    /// Its roles.
    package var grants: [RoleGrant]
    /// When its credential stops working.
    package var expiresAt: Timestamp?

    /// Puts the parts together.
    package init(subject: String, tenant: String, grants: [RoleGrant], expiresAt: Timestamp?) {
        (self.subject, self.tenant, self.grants, self.expiresAt) = (subject, tenant, grants, expiresAt)
    }
}

/// What an OIDC issuer says of a caller, after verification.
package struct VerifiedClaims: Hashable, Sendable {
    /// The user's name.
    package var user: String
    /// The user's groups.
    package var groups: [String]
    /// When the JWT stops working.
    package var expiresAt: Timestamp

    /// Puts the parts together.
    package init(user: String, groups: [String], expiresAt: Timestamp) {
        (self.user, self.groups, self.expiresAt) = (user, groups, expiresAt)
    }
}
