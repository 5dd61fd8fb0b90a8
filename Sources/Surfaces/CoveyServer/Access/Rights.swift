internal import CoveyModel
internal import CoveyRepositories

/// What a remote caller may do.
struct Rights: Hashable, Sendable {
    /// The tenant of requests that name none.
    var home = Tenant.standard
    /// By tenant; nil stands for all tenants.
    var permissions: [Tenant?: Set<Permission>] = [:]
    /// The roles that give them.
    var grants: [RoleGrant] = []
    /// When the credential stops working.
    var expiresAt: Timestamp?

    /// None.
    init() {}

    init(_ grants: [RoleGrant], _ state: AccessState, expiresAt: Timestamp) {
        (self.grants, self.expiresAt) = (grants, expiresAt)
        for grant in grants {
            let tenant = grant.tenant.flatMap { try? Tenant($0) }
            guard tenant != nil || grant.tenant == nil else { continue }
            permissions[tenant, default: []].formUnion(state.permissions(of: grant.role, in: grant.tenant))
        }
        let tenants = permissions.keys.compactMap(\.self).sorted { "\($0)" < "\($1)" }
        if permissions[nil] == nil, !tenants.contains(.standard), let first = tenants.first { home = first }
    }

    /// What is granted to a user and groups of the OIDC issuer.
    init(of grantees: [String], _ state: AccessState, expiresAt: Timestamp) {
        let subjects = Set(grantees)
        self.init(state.grants.filter { subjects.contains($0.subject) }, state, expiresAt: expiresAt)
    }

    func allows(_ permission: Permission, in tenant: Tenant?) -> Bool {
        permissions[nil]?.contains(permission) == true
            || !permission.isClusterWide && permissions[tenant]?.contains(permission) == true
    }

    /// The home tenant of a caller that has no role in `tenant`, or none for all tenants (nil); otherwise nil.
    func ownTenant(outside tenant: Tenant?) -> Tenant? {
        permissions[nil] == nil && permissions[tenant] == nil && permissions[home] != nil ? home : nil
    }

    /// Whether they include all of `other`.
    func cover(_ other: Rights) -> Bool {
        other.permissions.allSatisfy { $1.isSubset(of: permissions[$0] ?? []) }
    }
}

extension Caller {
    /// The metadata key under which a node says for whom it forwards a call. It can only narrow the node's own rights,
    /// and counts for nothing from anybody else.
    static let forwardedKey = "covey-caller-bin"

    /// The caller with its rights in the call's tenant, a line each; nil for one that may do everything.
    func forwarded(in tenant: Tenant) -> [UInt8]? {
        guard let rights else { return nil }
        let sets = [tenant, nil].map { (rights.permissions[$0] ?? []).map(\.description).joined(separator: " ") }
        return Array((["\(home)", "\(tenant)"] + sets + [description]).joined(separator: "\n").utf8)
    }

    /// Reads what ``forwarded(in:)`` wrote.
    init(forwarded bytes: [UInt8], by node: NodeID) throws(CoveyError) {
        let lines = bytes.split(separator: UInt8(ascii: "\n"), maxSplits: 4, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        guard lines.count == 5 else { throw CoveyError(.unauthenticated, "the forwarded caller cannot be read") }
        func permissions(_ line: String) -> Set<Permission> {
            Set(line.split(separator: " ").flatMap { (try? Permission.parse(String($0))) ?? [] })
        }
        var rights = Rights()
        rights.home = try Tenant(lines[0])
        rights.permissions = [try Tenant(lines[1]): permissions(lines[2]), nil: permissions(lines[3])]
        self.init(lines[4], rights: rights)
        self.node = node
    }
}
