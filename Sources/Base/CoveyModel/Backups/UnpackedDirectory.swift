/// How the restore of a host directory has gone.
package struct UnpackedDirectory: Hashable, Codable, Sendable {
    /// Where what was at its place is now; nil if nothing was.
    package var aside: String?
    /// How it differs from its backup.
    package var differences: [String]

    package init(aside: String? = nil, differences: [String] = []) {
        self.aside = aside
        self.differences = differences
    }

    /// For the user who has restored it at a path; nil if there is nothing to say.
    package func note(at path: String) -> String? {
        var parts: [String] = differences.map { "in \(path), \($0)" }
        if let aside { parts.insert("what was at \(path) is now at \(aside)", at: 0) }
        return parts.isEmpty ? nil : parts.joined(separator: "; ")
    }
}
