internal import CoveyModel

/// What a machine's git says there is. A stranger's words: only their form is relied on.
struct MachineState: Hashable, Sendable {
    /// The commit that is checked out; nil where there is none.
    var head: String?
    /// Branches (`heads/…`), tags, notes, stashes (`stash`, older ones `stashes/1` and so on), `uncommitted`, `staged`,
    /// the work of linked working trees (`worktrees/…`), and all else that has commits, by name.
    var references: [String: String] = [:]
    /// Directories with work of this repository that no bundle holds.
    var inner: [String] = []

    private static let mostLines = 100_000

    /// Reads what ``GuestScripts/state`` prints. Errors: ``ErrorCode/invalid``.
    init(lines: [String]) throws(CoveyError) {
        guard lines.count <= MachineState.mostLines else {
            throw CoveyError(.invalid, "the VM's repository has too many references")
        }
        for line in lines {
            if line.hasPrefix("inner ") {
                inner.append(String(line.dropFirst(6)))
                continue
            }
            let parts = line.split(separator: " ", maxSplits: 2).map { String($0) }
            guard parts.count >= 2, MachineState.isCommit(parts[1]) else { throw MachineState.unreadable }
            switch (parts[0], parts.count) {
            case ("head", 2): head = parts[1]
            case ("ref", 3):
                references[try MachineState.name(of: parts[2])] = parts[1]
            case _: throw MachineState.unreadable
            }
        }
    }

    /// The name under which a reference is pulled. None of the machine's own can take the place of one of ours.
    private static func name(of reference: String) throws(CoveyError) -> String {
        let found = "refs/covey/found/"
        if reference.hasPrefix(found) { return String(reference.dropFirst(found.count)) }
        guard reference.hasPrefix("refs/") else { throw unreadable }
        let name = String(reference.dropFirst("refs/".count))
        let isUsual = name == "stash" || ["heads/", "tags/", "notes/", "remotes/"].contains { name.hasPrefix($0) }
        return isUsual ? name : "other/\(name)"
    }

    /// What is known of a machine without git.
    init(head: String?) { self.head = head }

    /// The uncommitted work, as a commit; nil where there is none.
    var uncommitted: String? { references["uncommitted"] }

    /// All commits that it names.
    var commits: Set<String> { Set(references.values).union(head.map { [$0] } ?? []) }

    /// Whether a text is an object's name in full, in SHA-1 or SHA-256.
    static func isCommit(_ text: String) -> Bool {
        (text.utf8.count == 40 || text.utf8.count == 64)
            && text.utf8.allSatisfy { (48...57).contains($0) || (97...102).contains($0) }
    }

    private static var unreadable: CoveyError { CoveyError(.invalid, "cannot parse the output of git in the VM") }
}
