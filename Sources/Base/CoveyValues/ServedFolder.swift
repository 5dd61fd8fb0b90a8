/// Ids of a user namespace that follow each other, and what they are outside. Source: user_namespaces(7).
package struct IDRange: Hashable, Sendable {
    /// The first one in the namespace.
    package var inside: UInt32
    /// What it is outside.
    package var outside: UInt32
    /// How many there are.
    package var count: UInt32

    /// Makes a range.
    package init(inside: UInt32, outside: UInt32, count: UInt32) {
        self.inside = inside
        self.outside = outside
        self.count = count
    }
}

/// A folder that a process is to serve, as root of a user namespace whose ids are these outside: it reaches what they
/// reach, and finds the folder at ``seenAt``.
package struct ServedFolder: Hashable, Sendable {
    /// The folder on the host, absolute.
    package var path: String
    /// Whether it is only read.
    package var readOnly: Bool
    /// The users. The first range begins with the one whose rights find the folder.
    package var users: [IDRange]
    /// The groups. The first range begins with that user's.
    package var groups: [IDRange]

    /// How many further groups who serves it can have.
    package static let mostGroups = 256

    /// Makes a folder.
    package init(path: String, readOnly: Bool, users: [IDRange], groups: [IDRange]) {
        self.path = path
        self.readOnly = readOnly
        self.users = users
        self.groups = groups
    }

    /// Where the process finds it.
    package static let seenAt = "/mnt"

    /// Throws ``ErrorCode/invalid`` where no namespace can be made of it.
    package func check() throws(CoveyError) {
        guard path.hasPrefix("/"), !path.utf8.contains(0), path.utf8.count < 4096 else {
            throw CoveyError(.invalid, "the path of shared directory \(path) is not absolute")
        }
        for ranges in [users, groups] {
            let fits = ranges.allSatisfy { range in
                range.count > 0 && !range.inside.addingReportingOverflow(range.count).overflow
                    && !range.outside.addingReportingOverflow(range.count).overflow
            }
            guard ranges.contains(where: { $0.inside == 0 }), ranges.count <= 340, fits else {
                throw CoveyError(.invalid, "the user ID mapping of shared directory \(path) is invalid")
            }
        }
    }
}
