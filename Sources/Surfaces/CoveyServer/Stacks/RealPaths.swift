internal import CoveyModel
internal import CoveySystem

extension BackupGateway {
    /// A share's host path without symbolic links, as far as its user can see it.
    func realPath(of place: SharedFolder) async -> String {
        do { return try await examineDirectory(place).path } catch {
            // A directory that cannot be listed may still have a link among its parents.
            let path: String = place.plainHostPath
            guard (error as? CoveyError)?.code == .denied, let name = path.split(separator: "/").last else {
                return place.hostPath
            }
            var parent: SharedFolder = place
            parent.hostPath = parentFolder(path)
            let outer: String = await realPath(of: parent)
            return "\(outer)/\(name)".plainPath
        }
    }
}

extension ServiceContext {
    /// What the writable shares of a spec, and the directories that it is kept from, lead to on this node.
    ///
    /// See ``StackBoundary/crossing(by:realPaths:)``. Each path is followed with the permissions of a share's user.
    func realPaths(of spec: MachineSpec, against boundaries: [StackBoundary]) async throws -> [String: String] {
        let directories: Set<String> = Set(boundaries.flatMap(\.directories))
        let shares: [SharedFolder] = spec.shares.filter(\.holdsData)
        guard !directories.isEmpty, let first = shares.first else { return [:] }
        let host: any BackupGateway = try await gateway.backups(on: settings.node)
        var paths: [String: String] = [:]
        for share in shares { paths[share.hostPath] = await host.realPath(of: share) }
        for directory in directories.sorted() where paths[directory] == nil {
            var place: SharedFolder = first
            place.hostPath = directory
            paths[directory] = await host.realPath(of: place)
        }
        try Task.checkCancellation()
        return paths
    }

    /// The same for the boundaries of those stacks that are copies.
    func realPaths(of spec: MachineSpec, in stacks: [StackRecord]) async throws -> [String: String] {
        try await realPaths(of: spec, against: stacks.compactMap(\.spec.fork?.boundary))
    }
}
