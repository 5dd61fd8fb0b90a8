internal import CoveyModel

/// What a pull brought of one repository.
struct PulledPart: Encodable, Sendable {
    /// The submodule's path; nil for the checkout's own.
    var submodule: String?
    /// The branch that has the commits now; nil where there are none.
    var branch: String?
    /// Its commit.
    var commit: String?
    /// How many commits came.
    var commits: Int?
    /// Where the uncommitted work is; nil where there is none.
    var uncommitted: String?
    /// How many files it changes.
    var uncommittedFiles: Int?
    /// Where other branches, tags, stashes and the work of linked working trees are.
    var others: [String] = []

    /// Whether nothing came.
    var isEmpty: Bool { branch == nil && uncommitted == nil && others.isEmpty }
}

/// Brings what a machine has into a checkout's repository: as references and one branch. No file of the checkout, no
/// other branch and not its index is touched.
struct WorkspacePull: Sendable {
    let work: PartWork
    /// The branch that gets the commits.
    let branch: String

    private var part: WorkspacePart { work.part }
    private var checkout: Checkout { work.part.checkout }

    /// Keeps the objects, under references of the workspace's alone.
    func keep() async throws {
        // Uncommitted files that are as they were sent are the user's own.
        let hasUncommitted = try await work.uncommittedFiles() != nil
        var named: [(String, String)] = work.state.references.filter { $0.key != "uncommitted" || hasUncommitted }
            .map { ("refs/outgoing/\($0.key)", $0.value) }
        if let head = work.state.head, head != part.base { named.append(("refs/outgoing/head", head)) }
        guard !named.isEmpty else { return }
        for chunk in Self.chunks(named.map { "create \($0.0) \($0.1)\n" }) {
            try await checkout.git.succeed(
                "creating refs for the received commits", ["update-ref", "--stdin"], in: part.scratch.path,
                settings: .none,
                input: .bytes(chunk))
        }
        try await clear(for: named.map { String($0.0.dropFirst("refs/outgoing/".count)) })
        let kept = try await checkout.git.run(
            [
                "-c", "core.hooksPath=/dev/null", "-c", "core.logAllRefUpdates=always", "-c",
                "transfer.fsckObjects=true", "-c", "fetch.fsckObjects=true", "-c", "protocol.file.allow=always", "-c",
                "fetch.writeCommitGraph=false", "fetch", "--quiet", "--no-tags", "--no-prune",
                "--no-recurse-submodules", "--no-write-fetch-head", "--no-auto-maintenance", part.scratch.path,
                "+refs/outgoing/*:\(part.names.machine)/*",
            ], in: checkout.top, limit: GitProgram.long)
        guard kept.code == 0 else {
            throw CoveyError(
                .invalid, "the VM's objects for \(GuestText.plain(part.title)) were rejected: \(kept.reason)",
                remedy: "git verifies all objects from a VM; the checkout was not changed")
        }
    }

    /// Moves references of earlier pulls out of the way: git has no `fix` beside `fix/login`. What nothing else has is
    /// put aside.
    private func clear(for incoming: [String]) async throws {
        let new = Set(incoming)
        let folders = Set(incoming.flatMap { PathPrefixes.of($0) })
        for (name, commit) in try await checkout.references(below: part.names.machine)
        where folders.contains(name) || !new.isDisjoint(with: PathPrefixes.of(name)) {
            let isWork: Bool = !work.state.commits.contains(commit) && (commit != part.base || name.hasPrefix("tags/"))
            if isWork, try await !checkout.holds(commit, pulledAs: name) {
                // A name without a folder of its own can never be in the way again.
                let flat = name.split(separator: "/").joined(separator: "-")
                try await checkout.set(
                    "\(WorkspaceNames.closed)/\(part.names.component)-\(commit.prefix(12))/\(flat)", commit)
            }
            try await checkout.remove("\(part.names.machine)/\(name)")
        }
    }

    /// Lines in pieces that git takes at once.
    private static func chunks(_ lines: [String]) -> [[UInt8]] {
        var chunks: [[UInt8]] = []
        for line in lines {
            let bytes = Array(line.utf8)
            if let last = chunks.last, last.count + bytes.count <= 30 << 10 {
                chunks[chunks.count - 1] += bytes
            } else {
                chunks.append(bytes)
            }
        }
        return chunks
    }

    /// What may be done with the branch. Errors: ``ErrorCode/conflict`` where something of the user's would be lost.
    func decide() async throws -> BranchUpdate {
        guard let head = work.state.head, try await isNew(head) else { return .none }
        let current = try await checkout.commit("refs/heads/\(branch)")
        var (descends, isPast) = (false, false)
        if let current {
            descends = try await part.scratch.descends(head, from: current)
            isPast = try await part.scratch.descends(current, from: head)
        }
        let update = BranchUpdate(
            current: current, new: head, descends: descends, isPast: isPast, isCheckedOut: try await isCheckedOut())
        let other = "pull into another branch: covey workspace pull --branch NAME"
        let place = part.path.isEmpty ? "" : " of submodule \(GuestText.plain(part.path))"
        switch update {
        case .create, .none, .advance: return update
        case .diverged:
            throw CoveyError(
                .conflict,
                "branch \(branch)\(place) has commits that are not in the VM; the VM's commits are at "
                    + "\(part.names.head)",
                remedy: other)
        case .inUse:
            throw CoveyError(
                .conflict, "branch \(branch)\(place) is checked out; the VM's commits are at \(part.names.head)",
                remedy: "git merge --ff-only \(part.names.head), or \(other)")
        }
    }

    /// Whether the machine has committed anything since it was opened, beside what was pushed.
    private func isNew(_ head: String) async throws -> Bool {
        let sent = [part.base, try await checkout.commit(part.names.pushed)].compactMap { $0 }
        return try await part.scratch.isNew(head, besides: sent)
    }

    private func isCheckedOut() async throws -> Bool {
        let trees = try await checkout.git.succeed(
            "listing the working trees", ["worktree", "list", "--porcelain"], in: checkout.top)
        return trees.line.split(separator: "\n").contains("branch refs/heads/\(branch)")
    }

    /// Moves the branch as it was decided.
    func move(_ update: BranchUpdate) async throws -> PulledPart {
        var pulled = PulledPart()
        if !part.path.isEmpty { pulled.submodule = part.path }
        if let head = work.state.head {
            let old: String? =
                switch update {
                case .create: ""
                case .advance(let from): from
                case .none, .diverged, .inUse: nil
                }
            if let old {
                let moved = try await checkout.git.run(
                    [
                        "-c", "core.hooksPath=/dev/null", "update-ref", "--create-reflog", "-m",
                        "covey workspace pull", "refs/heads/\(branch)", head, old,
                    ], in: checkout.top)
                guard moved.code == 0 else {
                    throw CoveyError(
                        .conflict, "branch \(branch) could not be updated: \(moved.reason)",
                        remedy: "the VM's commits are at \(part.names.head); choose another branch with --branch")
                }
                pulled.branch = branch
                pulled.commit = head
                let counted = try await part.scratch.run(
                    "counting commits", ["rev-list", "--count", head, "--not", old.isEmpty ? part.base : old])
                pulled.commits = Int(counted.line)
            }
        }
        if let files = try await work.uncommittedFiles() {
            pulled.uncommitted = part.names.uncommitted
            pulled.uncommittedFiles = files
        }
        pulled.others = work.state.references.filter { name, commit in
            name != "uncommitted" && commit != work.state.head && !work.known.contains(commit)
        }.keys.sorted().map { "\(part.names.machine)/\(GuestText.plain($0))" }
        return pulled
    }
}

/// The folders that a name of a reference lies in.
private enum PathPrefixes {
    /// `a` and `a/b` for `a/b/c`.
    static func of(_ name: String) -> [String] {
        let parts = name.split(separator: "/")
        return parts.indices.dropFirst().map { parts[..<$0].joined(separator: "/") }
    }
}
