internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Finds what the names of `--include` and `--exclude` mean. One that means nothing is refused, since it is a mistake.
struct ScopeNames: Sendable {
    let shares: [SharedFolder]
    /// A bind volume's name stands for its directory.
    var volumes: [Volume]
    /// The members and volumes that may be given up.
    var lacking: [BackupItem] = []

    /// The host path or the member's name that a name means. Errors: ``ErrorCode/invalid``.
    ///
    /// - Parameter isExcluded: Whether it may also be a part of a directory, or a member.
    func resolve(_ name: String, isExcluded: Bool) throws(CoveyError) -> String {
        let paths: [String] = shares.map(\.plainHostPath)
        if isExcluded, lacking.contains(where: { $0.name == name }) { return name }
        if let device = volumes.first(where: { $0.metadata.name == name })?.metadata.labels.bindOptions?["device"] {
            return device.plainPath
        }
        if name.hasPrefix("/") {
            let path: String = name.plainPath
            if paths.contains(path) { return path }
            if isExcluded, paths.contains(where: { path.subpath(below: $0) != nil }) { return path }
            let covering: [SharedFolder] = shares.filter {
                path.subpath(below: $0.path).map { isExcluded || $0.isEmpty } == true
            }
            let innermost: Int? = covering.map(\.path.count).max()
            let inGuest: Set<String> = Set(
                covering.filter { $0.path.count == innermost }.map { share in
                    let rest: String = path.subpath(below: share.path) ?? ""
                    return rest.isEmpty
                        ? share.plainHostPath : (share.hostPath + (share.subpath ?? "") + rest).plainPath
                })
            if inGuest.count == 1, let found = inGuest.first { return found }
            guard inGuest.isEmpty else {
                throw CoveyError(
                    .invalid, "several VMs have different directories at \(path)",
                    remedy: "name one of \(inGuest.sorted().abridged)")
            }
        }
        throw CoveyError(
            .invalid,
            "\(name) is no mounted directory of the host" + (isExcluded ? ", and no member that is lacking" : ""),
            remedy: paths.isEmpty ? "omit it" : "name one of \(Set(paths).sorted().abridged)")
    }

    func resolve(_ scope: BackupScope) throws -> BackupScope {
        try scope.check()
        let resolved: BackupScope = BackupScope(
            include: try scope.include.map { try resolve($0, isExcluded: false) },
            exclude: try scope.exclude.map { try resolve($0, isExcluded: true) })
        try resolved.check()
        return resolved
    }

    /// The same for a restore, whose `--dir` has to name a directory too.
    func resolve(_ options: inout RestoreOptions) throws {
        options.exclude = try options.exclude.map { try resolve($0, isExcluded: true) }
        for old in options.directories.keys.sorted()
        where !shares.contains(where: { $0.plainHostPath.subpath(below: old.plainPath) != nil }) {
            throw CoveyError(.invalid, "nothing in the backup mounts \(old)", remedy: "omit --dir \(old)")
        }
    }

    /// Refuses a schedule that is known to lack a directory. Errors: ``ErrorCode/invalid``.
    func requireNames(in scope: BackupScope, for location: BackupLocation) throws(CoveyError) {
        var own: [String: String] = [:]
        if case .directory(let path) = location { own[path] = "the backup store" }
        let paths: Set<String> = Set(shares.filter(scope.covers).map(\.plainHostPath)).subtracting(scope.include)
        let problems: [CoveyError] = paths.sorted().compactMap { path in
            BackupScope.sensitivity(of: path, own: own).map {
                CoveyError(
                    .invalid, "directory \(path) is only backed up if it is named, since \($0)",
                    remedy: "add --include \(path) or --exclude \(path)")
            }
        }
        if let error = CoveyError(listing: problems) { throw error }
    }
}

extension ServiceContext {
    /// The scope of a backup's request; nil if it names nothing.
    func scope(_ given: BackupScope, among names: ScopeNames, schedule: BackupSchedule?) async throws -> BackupScope? {
        let resolved: BackupScope = try names.resolve(given)
        try await requireSupport(of: BackupScope(resolved, schedule: schedule, isScheduled: false), among: names)
        return resolved.isEmpty ? nil : resolved
    }

    /// A node of an earlier release would leave the directories out.
    func requireSupport(of scope: BackupScope, among names: ScopeNames) async throws {
        if names.shares.contains(where: scope.covers) { try await repositories.nodes.require(.completeBackups) }
    }

    /// The names that a backup of these VMs and templates can be given.
    func scopeNames(of specs: [MachineSpec], in tenant: Tenant) async throws -> ScopeNames {
        let shares: [SharedFolder] = specs.flatMap(\.shares)
        guard !shares.isEmpty else { return ScopeNames(shares: [], volumes: []) }
        return ScopeNames(shares: shares, volumes: try await repositories.volumes.list(tenant).items)
    }

    func scopeNames(of members: StackMembers, _ record: StackRecord?, in tenant: Tenant) async throws -> ScopeNames {
        var names: ScopeNames = try await scopeNames(of: members.specs, in: tenant)
        let present: Set<NodeID> = try await repositories.nodes.present().union([settings.node])
        names.lacking = members.missing(by: record, except: nil) + members.unreachable(present: present)
        names.lacking += members.unmountedDirectories(except: BackupScope())
        names.volumes += members.volumes
        return names
    }
}

extension RestoreOptions {
    /// Errors: ``ErrorCode/notFound`` if a backup lacks something that these options do not name.
    func requireAcceptance(ofLacking lacks: [BackupItem], in backup: BackupID) throws(CoveyError) {
        let open: [BackupItem] = lacks.filter { !exclude.contains($0.name) && directories[$0.name] == nil }
        guard !open.isEmpty else { return }
        throw CoveyError(
            .notFound, "backup \(backup) lacks \(open.text)",
            remedy:
                "choose another, or restore the rest: \(open.prefix(20).map { "--exclude \($0.name)" }.joined(separator: " "))"
        )
    }
}
