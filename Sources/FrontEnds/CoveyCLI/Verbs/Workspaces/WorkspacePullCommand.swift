internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey workspace pull`.
struct WorkspacePullCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "pull",
        abstract: "Pull a workspace's commits and uncommitted changes into the checkout's repository.",
        discussion: """
            Commits go to the branch covey/NAME, which is only fast-forwarded. Uncommitted changes become the commit \
            refs/covey/NAME/machine/uncommitted (for git cherry-pick -n), or with --patch a file (for git apply). The \
            working tree, index and other branches are not modified. Other branches, stashes, notes and the work of linked \
            worktrees go below refs/covey/NAME/machine. Work in the VM's other repositories is named, and not pulled.

            Example: covey workspace pull && git log covey/app
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var chosen: WorkspaceOptions
    @OptionGroup var limit: WorkspaceLimit

    @Option(help: "Branch to update (default: covey/NAME).")
    var branch: String?

    @Option(help: "Write uncommitted changes to this new patch file.", completion: .file())
    var patch: String?

    private struct Pulled: Encodable {
        var workspace: String
        var parts: [PulledPart]
        var notPulled: [StrayWork]
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await WorkspaceSession.with(client, chosen.workspace, folder: chosen.directory) { session in
            let branch = try await checked(branch, session) ?? session.names.branch
            if let patch, try await isThere(patch) {
                throw CoveyError(.conflict, "file \(patch) already exists", remedy: "choose another file name")
            }
            let pulls = try await session.read(most: limit.maxSize).map { WorkspacePull(work: $0, branch: branch) }
            // All that came is kept before any branch is looked at.
            for pull in pulls { try await pull.keep() }
            var decided: [(WorkspacePull, BranchUpdate)] = []
            for pull in pulls { decided.append((pull, try await pull.decide())) }
            var parts: [PulledPart] = []
            for (pull, update) in decided { parts.append(try await pull.move(update)) }
            if let patch { try await write(patch, pulls) }
            let stray = try await session.strayWork(besides: pulls.map(\.work))
            try tell(parts, stray, session.workspace, hasGit: pulls.first?.work.hasGit ?? true)
            try StrayWork.requireNone(stray, in: session.workspace.name)
            return 0
        }
    }

    /// A branch's name as git takes it.
    private func checked(_ branch: String?, _ session: WorkspaceSession) async throws -> String? {
        guard let branch else { return nil }
        let answer = try await session.git.run(
            ["check-ref-format", "refs/heads/\(branch)"], in: session.checkout.top)
        guard answer.code == 0, !branch.hasPrefix("-") else {
            throw CoveyError(.invalid, "\"\(branch)\" is not a valid branch name", remedy: "see git check-ref-format")
        }
        return branch
    }

    private func isThere(_ path: String) async throws -> Bool {
        try await BlockingPool("covey-workspace").run { fileExists(path) }
    }

    private func write(_ path: String, _ pulls: [WorkspacePull]) async throws {
        var patch: [UInt8] = []
        for pull in pulls {
            let work = pull.work
            guard let uncommitted = work.state.uncommitted, try await work.uncommittedFiles() != nil else { continue }
            let prefix = work.part.path.isEmpty ? "" : "\(work.part.path)/"
            patch += try await work.part.scratch.difference(
                work.state.head ?? work.part.opened, uncommitted, prefix: prefix)
        }
        guard !patch.isEmpty else { return note("no uncommitted changes: \(path) was not written") }
        let bytes = patch
        try await BlockingPool("covey-workspace").run {
            let file = try openFile(path, [.writeOnly, .create, .exclusive], mode: 0o644)
            try writeAll(file.raw, bytes)
        }
    }

    private func tell(_ parts: [PulledPart], _ stray: [StrayWork], _ workspace: Workspace, hasGit: Bool) throws {
        guard global.printed.format == .table else {
            return try global.printed.mutated(
                Pulled(workspace: workspace.name, parts: parts, notPulled: stray),
                name: parts.first?.branch ?? workspace.name)
        }
        if parts.allSatisfy(\.isEmpty), stray.isEmpty { Standard.output("nothing new\n") }
        for part in parts {
            let place = part.submodule.map { "submodule \(GuestText.plain($0)): " } ?? ""
            if let branch = part.branch, let commit = part.commit {
                let count = PartWork.count(part.commits ?? 0, "commit")
                Standard.output("\(place)branch \(branch): \(count), now \(commit.prefix(12))\n")
            }
            if let reference = part.uncommitted, let files = part.uncommittedFiles {
                Standard.output("\(place)uncommitted: \(PartWork.count(files, "file")), \(reference)\n")
            }
            for other in part.others { Standard.output("\(place)also: \(other)\n") }
        }
        if !hasGit, parts.contains(where: { $0.branch != nil }) {
            note("the image has no git: the VM's changes were pulled as one commit with you as author")
        }
    }
}

/// `covey workspace push`.
struct WorkspacePushCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "push", abstract: "Push the checkout's new commits to a branch in the workspace.",
        discussion: """
            The branch is host/BRANCH and is only fast-forwarded. The VM's working tree is not modified, and \
            submodules are not pushed.

            Example: covey workspace push && covey ssh app -- git -C /workspace merge host/main
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var chosen: WorkspaceOptions

    @Option(help: "Branch to update in the VM (default: host/BRANCH).")
    var branch: String?

    private struct Pushed: Encodable {
        var workspace: String
        var branch: String
        var commit: String
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await WorkspaceSession.with(client, chosen.workspace, folder: chosen.directory) { session in
            try session.requireRunning()
            let pushed = try await push(session)
            if global.printed.format == .table {
                Standard.output("branch \(pushed.branch): now \(pushed.commit.prefix(12)) in the VM\n")
            } else {
                try global.printed.mutated(pushed, name: pushed.branch)
            }
            return 0
        }
    }

    private func push(_ session: WorkspaceSession) async throws -> Pushed {
        guard let part = try await session.parts().first, let head = try await part.checkout.head() else {
            throw CoveyError(.invalid, "\(session.checkout.top) has no commit")
        }
        let own = try await part.checkout.branch() ?? "HEAD"
        let branch = self.branch ?? "host/\(own)"
        let valid = try await session.git.run(["check-ref-format", "refs/heads/\(branch)"], in: part.checkout.top)
        guard valid.code == 0, !branch.hasPrefix("-") else {
            throw CoveyError(.invalid, "\"\(branch)\" is not a valid branch name", remedy: "see git check-ref-format")
        }
        let folder = session.workspace.path
        guard let there = try await GuestFolder(folder, shell: session.shell), there.hasGit else {
            throw CoveyError(
                .unsupported, "the VM has no repository at \(folder) to push to",
                remedy: "use an image with git, or copy files with covey cp")
        }
        let bundle = try await part.scratch.addition(head, besides: [part.base, try await pushedBefore(part)])
        if let bundle { try await there.shell.write(bundle, to: "\(folder)/.git/covey.bundle") }
        let answer = try await there.shell.run(
            bundle == nil ? GuestScripts.name : GuestScripts.push, [folder, branch, head])
        switch answer.code {
        case 0: break
        case 4:
            throw CoveyError(
                .conflict, "nothing was pushed: \(answer.reason)", remedy: "choose another branch with --branch")
        case 5:
            throw CoveyError(
                .conflict, "the VM's history is too shallow for these commits: \(answer.reason)",
                remedy: "open a workspace with full history: covey workspace open --depth 0")
        case _: throw CoveyError(.failure, "git in the VM rejected the push: \(answer.reason)")
        }
        try await part.checkout.set(part.names.pushed, head)
        return Pushed(workspace: session.workspace.name, branch: branch, commit: head)
    }

    private func pushedBefore(_ part: WorkspacePart) async throws -> String? {
        try await part.checkout.commit(part.names.pushed)
    }
}
