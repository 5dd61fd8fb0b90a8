package import CoveyModel

/// Who calls.
package struct Caller: Hashable, Sendable, CustomStringConvertible {
    /// The caller whose call is being answered.
    @TaskLocal static var current: Caller?
    /// Raised when the daemon that answers that call stops.
    @TaskLocal static var shutdown: Latch?

    /// Whether the call ends because this daemon stops, so that its caller may resume it with the next one.
    package static func mayResume() -> Bool { shutdown?.isRaised ?? false }

    /// Runs `body` to its end even if the caller leaves. Only the daemon's stop cancels it.
    static func evenIfLeft<T: Sendable>(_ body: @escaping @Sendable () async throws -> T) async throws -> T {
        let work = Task { try await body() }
        let watch = Task {
            guard let shutdown else { return }
            await shutdown.wait()
            work.cancel()
        }
        defer { watch.cancel() }
        return try await work.value
    }

    /// Such as `uid:1000`, `token:team/ci`, `user:NAME`, or `node:` and an id.
    package var description: String
    /// The node that sent the call, for itself or for a caller.
    package var node: NodeID?
    /// What it may do. Nil is everything: the local socket's users, and nodes.
    var rights: Rights?
    /// The API token that it calls with.
    var token: APIToken?
    /// The claims of the JWT that it calls with.
    var claims: VerifiedClaims?

    /// A user of the local socket.
    package init(uid: UInt32) { description = "uid:\(uid)" }

    init(node: NodeID) { (description, self.node) = ("node:\(node)", node) }

    init(_ subject: String, rights: Rights) { (description, self.rights) = (subject, rights) }

    /// The tenant of requests that name none.
    var home: Tenant { rights?.home ?? .standard }

    /// Whether it has a permission in a tenant, or in all of them (nil).
    func may(_ permission: Permission, in tenant: Tenant?) -> Bool { rights?.allows(permission, in: tenant) ?? true }

    /// Errors: ``ErrorCode/denied``, which is the same whether the tenant exists or not.
    ///
    /// - Parameter what: What needs it, if that is only a part of the call.
    func require(_ permission: Permission, in tenant: Tenant?, for what: String? = nil, remedy: String? = nil)
        throws(CoveyError)
    {
        guard !may(permission, in: tenant) else { return }
        let scope = tenant.flatMap { permission.isClusterWide ? nil : "in tenant \($0)" } ?? "for the whole cluster"
        throw CoveyError(
            .denied, "\(self) lacks the permission \(permission) \(scope)" + (what.map { ", which \($0) needs" } ?? ""),
            remedy: (remedy.map { "\($0), or " } ?? "") + "ask an administrator; covey auth whoami shows your roles")
    }

    /// The tenant that a request is about. Without a name that is all (nil), if the caller has the permission for all.
    func scope(named name: String, for permission: Permission) throws(CoveyError) -> Tenant? {
        guard name.isEmpty else { return try Tenant(name) }
        return may(permission, in: nil) ? nil : home
    }
}

extension Caller {
    /// See ``OuterCaller/guest``.
    static var guest: Caller {
        var rights = Rights()
        rights.permissions[.standard] = Set(
            Permission.Kind.workloads.flatMap { kind in kind.verbs.map { Permission(kind, $0) } })
        return Caller("guest:\(Tenant.standard)", rights: rights)
    }

    /// The caller of the call that is being answered. Outside of one, the daemon acts for itself.
    static var acting: Caller { current ?? Caller(uid: 0) }
}

extension Tenant {
    /// A tenant by the name in a request; an empty one is the caller's own.
    package init(named name: String) throws(CoveyError) {
        self = name.isEmpty ? Caller.acting.home : try Tenant(name)
    }
}

/// Where a call's caller is known from.
package enum CallerSource: Sendable {
    /// The credentials of the Unix socket's peer.
    case peerCredentials
    /// A node's certificate, or a user's certificate, token or JWT.
    case remote(Authenticator, acceptsDelegates: Bool = false)
    /// Always the same one: a transport within this process.
    case fixed(Caller)
}
