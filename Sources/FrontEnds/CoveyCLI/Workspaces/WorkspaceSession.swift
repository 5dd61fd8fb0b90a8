internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// One verb's work on a workspace.
struct WorkspaceSession: Sendable {
    let client: CoveyClient
    let git: GitProgram
    let checkout: Checkout
    let workspace: Workspace
    let scratch: ScratchFolder

    var names: WorkspaceNames { workspace.names }
    var shell: GuestShell { GuestShell(client: client, machine: workspace.machineID ?? workspace.name) }

    /// Finds a workspace and runs `body` with a folder for what is on its way, which is removed behind it.
    static func with<Result: Sendable>(
        _ client: CoveyClient, _ name: String?, folder: String,
        _ body: @escaping @Sendable (WorkspaceSession) async throws -> Result
    ) async throws -> Result {
        let git = try GitProgram()
        let (checkout, workspace) = try await WorkspaceSearch(client: client, git: git).find(name, folder: folder)
        return try await withScratch(checkout) { scratch in
            try await WorkspaceClaim(workspace: workspace, checkout: checkout, scratch: scratch).ensure()
            return try await body(
                WorkspaceSession(
                    client: client, git: git, checkout: checkout, workspace: workspace, scratch: scratch))
        }
    }

    /// Runs `body` with a scratch folder. Ctrl-C cancels it, and the folder goes all the same.
    static func withScratch<Result: Sendable>(
        _ checkout: Checkout, _ body: @escaping @Sendable (ScratchFolder) async throws -> Result
    ) async throws -> Result {
        let pool = BlockingPool("covey-workspace")
        let scratch = try await pool.run { try ScratchFolder(in: checkout.commonFolder) }
        let result: Result
        do { result = try await body(scratch) } catch {
            do { try await pool.run { try scratch.remove() } } catch {
                Standard.error("note: \(scratch.path) could not be removed: \(error)\n")
            }
            throw error
        }
        try await pool.run { try scratch.remove() }
        return result
    }

    /// Its repositories.
    func parts() async throws -> [WorkspacePart] {
        try await WorkspaceParts(git: git, names: names, scratch: scratch)
            .opened(checkout, base: workspace.base, opened: workspace.opened)
    }

    /// What the machine has. Errors: ``ErrorCode/conflict`` where it does not run.
    func read(most: ByteCount) async throws -> [PartWork] {
        try requireRunning()
        return try await MachineReading(shell: shell, folder: workspace.path, scratch: scratch, most: most)
            .read(try await parts()) { note($0) }
    }

    /// The git work in the machine that no pull brings.
    func strayWork(besides works: [PartWork]) async throws -> [StrayWork] {
        try await StrayWork.search(workspace, besides: works, shell: shell)
    }

    /// Errors: ``ErrorCode/notFound`` where the machine is gone, ``ErrorCode/conflict`` where it does not run.
    func requireRunning() throws(CoveyError) {
        guard let name = workspace.machine, let phase = workspace.phase else {
            throw CoveyError(
                .notFound, "the VM of workspace \(workspace.name) no longer exists",
                remedy: "restore it if covey trash ls shows it; pulled work is kept, so you can clean up with: "
                    + "covey workspace close \(workspace.name)")
        }
        guard phase != .running else { return }
        throw CoveyError(
            .conflict, "vm \(name) of workspace \(workspace.name) is \(phase.rawValue)",
            remedy: phase.wayToRun(name))
    }
}

/// Tells what was left out.
@Sendable func note(_ text: String) { Standard.error("note: \(text)\n") }

/// Finds workspaces.
struct WorkspaceSearch: Sendable {
    let client: CoveyClient
    let git: GitProgram

    /// All whose machine is there.
    func all() async throws -> [Workspace] { try await client.machines.list().compactMap { Workspace($0) } }

    /// Workspaces that references of a checkout name, though no machine is theirs.
    func gone(_ checkout: Checkout, besides present: [Workspace]) async throws -> [Workspace] {
        var gone: [Workspace] = []
        for names in try await checkout.workspaces() where !present.contains(where: { $0.name == names.name }) {
            // A renamed machine takes its references along with its next command.
            let owner = try await checkout.text(names.owner)
            guard !present.contains(where: { $0.machineID == owner }), let base = try await checkout.commit(names.base)
            else { continue }
            let opened = try await checkout.commit(names.opened) ?? base
            gone.append(Workspace(gone: names.name, folder: checkout.top, base: base, opened: opened))
        }
        return gone
    }

    /// The workspace of a name, or the only one of the checkout that a folder lies in.
    ///
    /// Errors: ``ErrorCode/notFound``; ``ErrorCode/invalid`` where there are several and none was named, or where the
    /// folder is no checkout.
    func find(_ name: String?, folder: String) async throws -> (Checkout, Workspace) {
        let all = try await all()
        if let name {
            if let found = all.first(where: { $0.name == name }) {
                return (try await checkout(of: found, folder: folder), found)
            }
            do {
                let checkout = try await Checkout(folder, git: git)
                if let found = try await gone(checkout, besides: all).first(where: { $0.name == name }) {
                    return (checkout, found)
                }
            } catch let error as CoveyError where error.code == .invalid {
                // Not in a checkout.
            }
            throw CoveyError.notFound("workspace", name, remedy: "covey workspace ls shows them")
        }
        let checkout = try await Checkout(folder, git: git)
        let references = try await checkout.references(below: WorkspaceNames.root)
        var own: [Workspace] = all.filter { workspace in
            [workspace.names, workspace.origin].contains { references["\($0.component)/base"] == workspace.base }
                || workspace.folder == WorkspaceNames.labelled(checkout.top)
        }
        own += try await gone(checkout, besides: all)
        guard let first = own.first else {
            throw CoveyError(
                .notFound, "\(checkout.top) has no workspace", remedy: "open one: covey workspace open")
        }
        guard own.count == 1 else {
            throw CoveyError(
                .invalid, "\(checkout.top) has several workspaces",
                remedy: "specify one of \(own.map(\.name).joined(separator: ", "))")
        }
        return (checkout, first)
    }

    /// The checkout of a workspace: the one that a folder lies in where it knows the workspace, else the one that it was
    /// opened from.
    private func checkout(of workspace: Workspace, folder: String) async throws -> Checkout {
        do {
            let here = try await Checkout(folder, git: git)
            if here.top == workspace.folder { return here }
            for names in [workspace.names, workspace.origin] where try await here.commit(names.base) == workspace.base {
                return here
            }
        } catch let error as CoveyError where error.code == .invalid || error.code == .denied {
            // Not in a checkout of one's own.
        }
        do {
            return try await Checkout(workspace.folder, git: git)
        } catch let error as CoveyError where error.code == .notFound || error.code == .invalid {
            throw CoveyError(
                .notFound, "the checkout of workspace \(workspace.name) was not found at \(workspace.folder)",
                remedy: "run it in the checkout", cause: error)
        }
    }
}

extension Workspace {
    /// One whose machine is gone.
    init(gone name: String, folder: String, base: String, opened: String) {
        self.name = name
        self.folder = folder
        origin = WorkspaceNames(name: name)
        path = ""
        self.base = base
        self.opened = opened
    }
}
