internal import CoveyModel
internal import CoveySystem

/// Where a copy that only tests a backup has its host directories. They are Covey's own, and go with it.
struct DrillSite: Sendable {
    /// That of the temporary stack or VM.
    let name: String
    let folder: String
    /// The directories that the original mounts on this node, with the permissions that it has to them.
    let mounted: [String: HostRights]
    /// Nil for a remote caller and for a schedule.
    let caller: HostRights?

    /// Runs `body` with root's permissions for directories, so each that is not the site's needs other ones.
    ///
    /// - Parameter original: The specs of what has been backed up, as far as it still exists.
    static func with<T>(
        _ prefix: String, beside original: [VirtualMachine], _ catalog: BackupCatalog,
        _ body: (DrillSite) async throws -> T
    ) async throws -> T {
        let context: ServiceContext = catalog.context
        let name: String = "\(prefix)-\(context.ids.next(Backup.self).tail(8))"
        let shares: [SharedFolder] = original.filter { $0.status.node == context.settings.node }.flatMap(\.spec.shares)
        let site: DrillSite = DrillSite(
            name: name, folder: "\(catalog.gateway.drillFolder)/\(name)",
            mounted: Dictionary(
                shares.map { ($0.plainHostPath, HostRights(uid: $0.uid, gid: $0.gid, groups: $0.groups)) }
            ) { first, _ in first }, caller: HostRights.ofCaller)
        context.drills.use { _ = $0.insert(name) }
        defer { context.drills.use { _ = $0.remove(name) } }
        let mayShare: Bool = Caller.acting.may(Permission(.hostShare, .use), in: catalog.tenant)
        let result: Result<T, any Error>
        do {
            result = .success(
                try await HostRights.$ofCaller.withValue(mayShare ? HostRights(uid: 0, gid: 0, groups: []) : nil) {
                    try await body(site)
                })
        } catch { result = .failure(error) }
        try await Task { try await catalog.gateway.removeDrillDirectories { $0 == name } }.value
        return try result.get()
    }
}
