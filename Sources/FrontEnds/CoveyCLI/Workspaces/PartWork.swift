internal import CoveyModel

/// What a machine has of one repository, with all of it in the scratch repository.
struct PartWork: Sendable {
    let part: WorkspacePart
    /// What there is.
    let state: MachineState
    /// Commits that the checkout's repository has.
    let known: Set<String>
    /// Whether the image has git.
    let hasGit: Bool

    /// The machine's files: its uncommitted work, else its commit.
    var newest: String { state.uncommitted ?? state.head ?? part.opened }

    /// The commits that a pull would bring, on the checked out branch; nil where there are none.
    func newCommits() async throws -> Int? {
        guard let head = state.head, !known.contains(head) else { return nil }
        let counted = try await part.scratch.run(
            "counting commits", ["rev-list", "--count", head, "--not"] + known.sorted())
        // A branch that went back has none.
        return Int(counted.line).flatMap { $0 == 0 ? nil : $0 }
    }

    /// How many files the uncommitted work changes; nil where there is none that was not there when it was opened.
    func uncommittedFiles() async throws -> Int? {
        guard let work = state.uncommitted else { return nil }
        guard try await part.scratch.tree(of: work) != part.scratch.tree(of: part.opened) else { return nil }
        let against = state.head ?? part.opened
        let names = try await part.scratch.run(
            "comparing", ["diff", "--no-ext-diff", "--no-textconv", "--name-only", "-z", against, work, "--"])
        return names.output.count { $0 == 0 }
    }

    /// What was not pulled, in words; empty where everything was.
    func unpulled() async throws -> [String] {
        var found: [String] = []
        let prefix = part.path.isEmpty ? "" : "submodule \(GuestText.plain(part.path)): "
        if let count = try await newCommits() {
            found.append("\(prefix)\(hasGit ? Self.count(count, "commit") : "changed files")")
        }
        for (name, commit) in state.references.sorted(by: { $0.key < $1.key })
        where name != "uncommitted" && commit != state.head && !known.contains(commit) {
            found.append("\(prefix)\(GuestText.plain(name))")
        }
        if let work = state.uncommitted, !known.contains(work), let files = try await uncommittedFiles() {
            found.append("\(prefix)\(Self.count(files, "uncommitted file"))")
        }
        return found
    }

    /// `1 commit`, `2 commits`.
    static func count(_ number: Int, _ what: String) -> String { "\(number) \(what)\(number == 1 ? "" : "s")" }
}
