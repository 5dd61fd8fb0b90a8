/// What a user has said of the host directories of a backup, and of members that are gone.
package struct BackupScope: Hashable, Codable, Sendable {
    /// A larger directory has to be named.
    package static let largestUnnamed: ByteCount = .gibibytes(10)
    private static let mostNames: Int = 256

    /// The paths of mounted directories.
    package var include: [String] = []
    /// The paths of mounted directories or of their parts, and the names of members.
    package var exclude: [String] = []
    /// Whether every directory has to be named, as for a schedule that is older than their backups.
    @FalseWhenAbsent package var needsNames: Bool = false

    package init(include: [String] = [], exclude: [String] = []) {
        self.include = include
        self.exclude = exclude
    }

    package var isEmpty: Bool { include.isEmpty && exclude.isEmpty }

    /// What `newer` says of a name replaces what this says.
    package func merging(_ newer: BackupScope) -> BackupScope {
        var merged: BackupScope = self
        merged.include = Set(include).subtracting(newer.exclude).union(newer.include).sorted()
        merged.exclude = Set(exclude).subtracting(newer.include).union(newer.exclude).sorted()
        return merged
    }

    package func renamed(_ rename: (String) throws -> String) rethrows -> BackupScope {
        var renamed: BackupScope = self
        renamed.include = try include.map(rename)
        renamed.exclude = try exclude.map(rename)
        return renamed
    }

    /// Whether a backup has to hold a share.
    package func covers(_ share: SharedFolder) -> Bool {
        !exclude.contains(share.plainHostPath) && (share.holdsData || include.contains(share.plainHostPath))
    }

    /// The directories that a schedule with this scope never backs up, since an earlier release has set it.
    package func unnamed(among shares: [SharedFolder]) -> [BackupItem] {
        guard needsNames else { return [] }
        let paths: [String] = shares.filter(covers).map(\.plainHostPath).filter { !include.contains($0) }
        let items: [BackupItem] = paths.map { path in
            BackupItem(
                .directory, path, reason: "an earlier release has set the schedule, so it needs --include or --exclude",
                remedy: "set the schedule again with --every, --include \(path) or --exclude \(path)")
        }
        return items.distinct
    }

    /// Errors: ``ErrorCode/invalid``.
    package func check() throws(CoveyError) {
        let names: [String] = include + exclude
        guard names.count <= Self.mostNames, names.allSatisfy({ (1...4095).contains($0.utf8.count) }) else {
            throw CoveyError(
                .invalid, "--include and --exclude take at most \(Self.mostNames) names of 1 to 4095 bytes",
                remedy: "name fewer")
        }
        guard let name = include.first(where: exclude.contains) else { return }
        throw CoveyError(.invalid, "\(name) is both included and excluded", remedy: "omit one of them")
    }

    /// Why a directory is only backed up if it is named; nil for an ordinary one.
    ///
    /// - Parameters:
    ///   - home: That of its user. Those in `/home` and root's are known.
    ///   - own: Covey's directories and the store's, each with what it is.
    package static func sensitivity(of path: String, home: String? = nil, own: [String: String] = [:]) -> String? {
        let parts: [Substring] = path.split(separator: "/")
        guard !parts.isEmpty else { return "it is the root directory" }
        let usual: String = "/home/\(parts.dropFirst().first ?? "")"
        for place in [usual, "/root", home].compactMap({ $0?.split(separator: "/") }) where !place.isEmpty {
            if place.starts(with: parts) { return "it is or has a home directory" }
            if parts.starts(with: place), parts[place.count].hasPrefix(".") { return "it is a dot-directory of a home" }
        }
        for (place, what) in own.sorted(by: { $0.key < $1.key }) {
            let other: [Substring] = place.split(separator: "/")
            if other.starts(with: parts) || parts.starts(with: other) { return "it overlaps \(what)" }
        }
        return nil
    }
}

/// A host directory or file in a backup.
package struct BackupDirectory: Hashable, Codable, Sendable {
    package var path: String
    package var isFile: Bool
    /// That of its archive.
    package var size: ByteCount
    /// Its owners are those that the guest saw. See ``SharedFolder/bind``.
    package var bind: Bool
    /// What was left out of it, each as a path on the host.
    package var omitted: [String]

    package init(path: String, isFile: Bool, size: ByteCount, bind: Bool, omitted: [String]) {
        self.path = path
        self.isFile = isFile
        self.size = size
        self.bind = bind
        self.omitted = omitted
    }
}

extension SharedFolder {
    /// The name by which backups know it.
    package var plainHostPath: String { hostPath.plainPath }
}

extension String {
    /// An absolute path without empty parts, `.` and `..`.
    package var plainPath: String {
        var parts: [Substring] = []
        for part in split(separator: "/") where part != "." {
            if part == ".." { _ = parts.popLast() } else { parts.append(part) }
        }
        return "/" + parts.joined(separator: "/")
    }
}
