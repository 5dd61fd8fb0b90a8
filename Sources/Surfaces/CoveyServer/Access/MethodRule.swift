package import CoveyModel

/// Who may call a method.
package struct MethodRule: Hashable, Sendable {
    /// Where its permissions are needed.
    package enum Scope: Hashable, Sendable {
        /// Nowhere: no credential is needed.
        case anybody
        /// Nowhere: every valid credential will do.
        case authenticated
        /// In the request's tenant.
        case tenant
        /// The same, but a request without a tenant may be about all: ``Caller/scope(named:for:)``.
        case tenantOrAll
        /// For all tenants.
        case cluster
        /// Only a node may call it.
        case nodes
    }

    /// Each has a rate limit of its own.
    enum Class: String, Hashable, Sendable { case reads, writes, sessions }

    /// The rule of the call that is being answered.
    @TaskLocal static var current: MethodRule?

    /// Where its permissions are needed.
    package let scope: Scope
    /// Those of all its effects, the main one first. Its service asks for those that depend on the request's fields.
    package let permissions: [Permission]
    /// Whether each call is recorded. Denials always are.
    private(set) var isAudited: Bool

    init(_ scope: Scope, _ permissions: [Permission] = []) {
        (self.scope, self.permissions) = (scope, permissions)
        isAudited = permissions.contains { $0.verb != .read }
    }

    static func tenant(_ needs: (Permission.Kind, Permission.Verb)...) -> MethodRule {
        MethodRule(.tenant, needs.map { Permission($0, $1) })
    }

    static func tenantOrAll(_ kind: Permission.Kind, _ verb: Permission.Verb) -> MethodRule {
        MethodRule(.tenantOrAll, [Permission(kind, verb)])
    }

    static func cluster(_ needs: (Permission.Kind, Permission.Verb)...) -> MethodRule {
        MethodRule(.cluster, needs.map { Permission($0, $1) })
    }

    /// For what yields every right: a node's credentials, or the store's contents.
    ///
    /// It leaves out the permissions for backups, secrets and services, which a role from before they existed cannot have.
    static let clusterAdmin = MethodRule(
        .cluster,
        [Permission(.node, .create)]
            + Permission.Kind.allCases.filter { ![.backup, .hostBackup, .secret, .service].contains($0) }
            .flatMap { kind in kind.verbs.map { Permission(kind, $0) } }
    )

    var audited: MethodRule {
        var rule = self
        rule.isAudited = true
        return rule
    }

    /// Whether the call changes what a workload runs or reads its output, as opposed to its metadata or lifecycle.
    var usesWorkload: Bool { permissions.contains { $0.verb == .use || $0 == Permission(.vm, .create) } }

    var `class`: Class { permissions.first?.verb == .use ? .sessions : isAudited ? .writes : .reads }

    /// Whether a caller gets the ``HiddenFields`` of the responses. A call that can be about several tenants needs the
    /// permission in all.
    ///
    /// - Parameter name: The request's tenant; empty is the caller's own.
    func showsValues(to caller: Caller, tenant name: String?) -> Bool {
        var tenant: Tenant?
        if scope == .tenant, let name { tenant = name.isEmpty ? caller.home : try? Tenant(name) }
        return caller.may(Permission(.vm, .use), in: tenant)
    }

    /// Checks what can be checked before a request has been read.
    func admit(_ caller: Caller) throws(CoveyError) {
        if scope == .cluster { for permission in permissions { try caller.require(permission, in: nil) } }
        guard scope != .nodes || caller.node != nil && caller.rights == nil else {
            throw CoveyError(.denied, "only the nodes of the cluster may call this method")
        }
    }

    /// Checks a request that names a tenant, or none (empty).
    func admit(_ caller: Caller, tenant name: String) throws(CoveyError) {
        for permission in permissions {
            let own = name.isEmpty ? caller.home : try Tenant(name)
            try caller.require(permission, in: scope == .tenant ? own : try caller.scope(named: name, for: permission))
        }
    }
}
