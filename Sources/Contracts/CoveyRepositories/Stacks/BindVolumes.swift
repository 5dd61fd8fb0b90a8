package import CoveyModel
internal import FoundationEssentials

extension [String: String] {
    /// The options of a Docker volume with these labels, if it stands for a host directory.
    package var bindOptions: [String: String]? {
        guard self[Volume.binderLabel] != nil, let text = self[Volume.optionsLabel] else { return nil }
        return try? JSONDecoder().decode([String: String].self, from: Data(text.utf8))
    }
}

extension StackMembers {
    /// The directories of its writable bind volumes that no member mounts. A backup cannot read them, since only a
    /// mount says on which node, and with whose permissions.
    package func unmountedDirectories(except scope: BackupScope) -> [BackupItem] {
        let shares: [SharedFolder] = (specs + replicas.map(\.spec)).flatMap(\.shares)
        let mounted: [String] = shares.map(\.plainHostPath)
        let decided: [String] = shares.filter(scope.covers).map(\.plainHostPath) + scope.exclude
        let items: [BackupItem] = volumes.compactMap { (volume: Volume) -> BackupItem? in
            guard let options = volume.metadata.labels.bindOptions, let path = options["device"]?.plainPath else {
                return nil
            }
            let flags: [Substring] = (options["o"] ?? "").split(separator: ",")
            let isDecided: Bool = decided.contains { $0 == "/" || path == $0 || path.hasPrefix("\($0)/") }
            guard !isDecided, !mounted.contains(path), !flags.contains("ro") || scope.include.contains(path) else {
                return nil
            }
            let name: String = volume.metadata.name
            return BackupItem(
                .directory, path, reason: "no container mounts its bind volume \(name)",
                remedy: "start a container that mounts volume \(name), or give it up with --exclude \(name)")
        }
        return items.distinct
    }
}
