/// A member, a volume or a host directory that a backup holds or lacks.
package struct BackupItem: Hashable, Codable, Sendable, CustomStringConvertible {
    package enum Kind: String, Codable, Sendable { case vm, service, volume, directory }

    package var kind: Kind
    /// A directory's is its path.
    package var name: String
    /// Tells it from another with its name: a volume's id, or that of a directory's node.
    package var id: String?
    /// Why it is lacking.
    package var reason: String?
    /// What makes the next backup hold it; nil if only ``advice`` is known.
    package var remedy: String?

    package init(_ kind: Kind, _ name: String, id: String? = nil, reason: String? = nil, remedy: String? = nil) {
        self.kind = kind
        self.name = name
        self.id = id
        self.reason = reason
        self.remedy = remedy
    }

    package init(_ volume: Volume) { self.init(.volume, volume.metadata.name, id: "\(volume.metadata.id)") }

    package var description: String { "\(kind.rawValue) \(name)" }

    /// What a user can do about its lack.
    package var advice: String {
        let usual: String = kind == .directory ? "remove the cause" : "bring \(self) back"
        return remedy ?? "\(usual), or give it up with --exclude \(name)"
    }

    /// The same for as long as it exists. A volume can change its name.
    var identity: [String?] { [kind.rawValue, kind == .volume && id != nil ? nil : name, id] }
}

extension [BackupItem] {
    /// For a message, with their reasons.
    package var text: String {
        let parts: [String] = prefix(20).map { item in "\(item)" + (item.reason.map { " (\($0))" } ?? "") }
        return parts.joined(separator: ", ") + (count > 20 ? " and \(count - 20) more" : "")
    }

    /// Each name once, in order.
    package var distinct: [BackupItem] {
        var seen: Set<[String?]> = []
        return filter { seen.insert($0.identity).inserted }.sorted { $0.description < $1.description }
    }

    package func contains(_ kind: BackupItem.Kind, _ name: String) -> Bool {
        contains { $0.kind == kind && $0.name == name }
    }
}

extension Backup {
    /// Why it is no success; nil if it lacks nothing.
    package var incompleteness: CoveyError? {
        guard !lacks.isEmpty else { return nil }
        var seen: Set<String> = []
        let remedy: String = lacks.prefix(20).map(\.advice).filter { seen.insert($0).inserted }.joined(separator: "; ")
        return CoveyError(
            .failure, "backup \(id) is incomplete: it lacks \(lacks.text)", remedy: remedy,
            resource: ResourceReference("backup", "\(id)"), retryable: false)
    }
}

extension CoveyError {
    /// Retention has deleted a backup that was being read.
    package static func deletedMeanwhile(_ id: BackupID) -> CoveyError {
        CoveyError(
            .notFound, "backup \(id) was deleted while it was read", remedy: "take a newer one",
            resource: ResourceReference("backup", "\(id)"), retryable: true)
    }
}
