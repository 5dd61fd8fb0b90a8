internal import CoveyModel
internal import CoveySystem

/// A repository of a workspace: the checkout's own, or a submodule's.
struct WorkspacePart: Sendable {
    /// Where it is below the top: empty, or a submodule's path.
    let path: String
    let checkout: Checkout
    let scratch: ScratchRepository
    /// The commit that was opened.
    let base: String
    /// The commit with what was not committed; as ``base`` where there was nothing.
    let opened: String
    let names: WorkspaceNames

    /// How it is called in a message.
    var title: String { path.isEmpty ? checkout.top : "submodule \(path)" }

    /// Its folder in the machine.
    func folder(in top: String) -> String { path.isEmpty ? top : "\(top)/\(path)" }

    /// Commits that both sides have.
    func known() async throws -> Set<String> {
        var known: Set<String> = [base, opened]
        for (name, commit) in try await checkout.references(below: names.references)
        where name != "credentials" && name != "vm" {
            known.insert(commit)
        }
        return known
    }
}

/// Finds the repositories of a workspace.
struct WorkspaceParts: Sendable {
    let git: GitProgram
    let names: WorkspaceNames
    let scratch: ScratchFolder
    /// Keeps its scratch repositories apart from those of other searches.
    let label: String
    private let pool = BlockingPool("covey-workspace")

    init(git: GitProgram, names: WorkspaceNames, scratch: ScratchFolder, label: String = "part") {
        self.git = git
        self.names = names
        self.scratch = scratch
        self.label = label
    }

    /// What is opened: the commit that is checked out and those of the submodules that are here, the top first.
    ///
    /// - Parameters:
    ///   - dirty: Whether what is not committed goes along.
    ///   - note: Hears what is left out.
    /// - Throws: ``ErrorCode/invalid`` for a checkout without a commit.
    func opening(_ checkout: Checkout, dirty: Bool, note: @Sendable (String) -> Void) async throws -> [WorkspacePart] {
        guard let head = try await checkout.head() else {
            throw CoveyError(
                .invalid, "\(checkout.top) has no commit yet", remedy: "commit something first: git commit")
        }
        var parts: [WorkspacePart] = []
        var waiting: [(path: String, checkout: Checkout, base: String)] = [("", checkout, head)]
        while !waiting.isEmpty {
            let next = waiting.removeFirst()
            let scratch = try await scratchRepository(of: next.checkout, number: parts.count)
            // A submodule's commit is the one that its parent names; with --dirty its files are what is there.
            let base = dirty && !next.path.isEmpty ? try await next.checkout.head() ?? next.base : next.base
            guard try await scratch.resolve("\(base)^{commit}") != nil else {
                note("submodule \(GuestText.plain(next.path)) lacks its commit \(base.prefix(12)) and was skipped")
                continue
            }
            let opened = dirty ? try await scratch.dirty(on: base) ?? base : base
            parts.append(
                WorkspacePart(
                    path: next.path, checkout: next.checkout, scratch: scratch, base: base, opened: opened,
                    names: names))
            for link in try await next.checkout.submodules(of: opened, in: scratch.path, settings: .none) {
                let path = next.path.isEmpty ? link.path : "\(next.path)/\(link.path)"
                guard let inner = try await submodule("\(next.checkout.top)/\(link.path)") else {
                    note("submodule \(GuestText.plain(path)) is not checked out and was skipped")
                    continue
                }
                waiting.append((path, inner, link.commit))
            }
        }
        return parts
    }

    /// What was opened. Submodules are those that have references of the workspace.
    ///
    /// - Parameter usesReferences: If false, they are all that have the commit which their parent names.
    func opened(_ checkout: Checkout, base: String, opened: String, usesReferences: Bool = true) async throws
        -> [WorkspacePart]
    {
        var parts: [WorkspacePart] = []
        var waiting: [(path: String, checkout: Checkout, base: String)] = [("", checkout, base)]
        while !waiting.isEmpty {
            let next = waiting.removeFirst()
            let scratch = try await scratchRepository(of: next.checkout, number: parts.count)
            let isTop = next.path.isEmpty
            var ownBase = try await next.checkout.commit(usesReferences ? names.base : next.base)
            if isTop, ownBase == nil { ownBase = try await next.checkout.commit(base) }
            guard let ownBase else {
                guard isTop else { continue }
                throw CoveyError(
                    .notFound, "\(checkout.top) lacks commit \(base.prefix(12)), from which the workspace was opened",
                    remedy: "run it in the checkout that the workspace was opened from")
            }
            var ownOpened = usesReferences ? try await next.checkout.commit(names.opened) : nil
            if isTop, ownOpened == nil { ownOpened = try await next.checkout.commit(opened) }
            let part = WorkspacePart(
                path: next.path, checkout: next.checkout, scratch: scratch, base: ownBase,
                opened: ownOpened ?? ownBase, names: names)
            parts.append(part)
            for link in try await next.checkout.submodules(of: part.opened, in: scratch.path, settings: .none) {
                guard let inner = try await submodule("\(next.checkout.top)/\(link.path)") else { continue }
                waiting.append((isTop ? link.path : "\(next.path)/\(link.path)", inner, link.commit))
            }
        }
        return parts
    }

    private func scratchRepository(of checkout: Checkout, number: Int) async throws -> ScratchRepository {
        let folder = "\(scratch.path)/\(label)-\(number)"
        try await pool.run { try makeFolder(folder) }
        return try await ScratchRepository(of: checkout, in: folder)
    }

    /// The checkout of a submodule; nil where it is not checked out.
    private func submodule(_ folder: String) async throws -> Checkout? {
        let isThere = try await pool.run { fileExists("\(folder)/.git") }
        return isThere ? try await Checkout(folder, git: git) : nil
    }
}
