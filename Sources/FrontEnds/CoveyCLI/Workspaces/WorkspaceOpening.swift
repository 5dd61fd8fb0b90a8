internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Gives a checkout its machine.
struct WorkspaceOpening: Sendable {
    let client: CoveyClient
    let git: GitProgram
    let checkout: Checkout
    let source: WorkspaceSource
    let dirty: Bool
    let depth: Int?
    /// The folder in the machine.
    let path: String
    let credentials: [CredentialFile]
    let limit: Duration?
    let quiet: Bool

    /// Opens it. What was made is taken back where a later step fails.
    ///
    /// - Parameters:
    ///   - wanted: The machine that is asked for; its labels and its name are added.
    ///   - name: The workspace's name; nil is one after the checkout's folder.
    func open(_ wanted: MachineRequest, name: String?) async throws -> VirtualMachine {
        let names = WorkspaceNames(name: try await self.name(name))
        return try await WorkspaceSession.withScratch(checkout) { scratch in
            let parts = try await WorkspaceParts(git: git, names: names, scratch: scratch)
                .opening(checkout, dirty: dirty) { note($0) }
            guard let top = parts.first else {
                throw CoveyError(.internalError, "the checkout has no top-level repository")
            }
            var request = wanted
            request.name = names.name
            request.labels[WorkspaceNames.Label.name] = names.name
            request.labels[WorkspaceNames.Label.folder] = WorkspaceNames.labelled(checkout.top)
            request.labels[WorkspaceNames.Label.path] = path
            request.labels[WorkspaceNames.Label.workdir] = wanted.runtime?.workingDirectory
            request.labels[WorkspaceNames.Label.base] = top.base
            request.labels[WorkspaceNames.Label.opened] = top.opened
            let made = try await source.create(request, client, quiet: quiet)
            let id = made.subject.metadata.id.description
            do {
                try await source.finish(made, request, client, limit: limit, quiet: quiet)
                try await Interruptible.run {
                    try await fill(id, parts, names, scratch)
                }
                return try await client.machines.get(id)
            } catch {
                await takeBack(id, parts, names)
                throw error
            }
        }
    }

    private func fill(
        _ machine: String, _ parts: [WorkspacePart], _ names: WorkspaceNames, _ scratch: ScratchFolder
    ) async throws {
        let shell = GuestShell(client: client, machine: machine)
        let sending = WorkspaceSending(shell: shell, folder: path, scratch: scratch, depth: depth, quiet: quiet)
        let hasGit = try await sending.send(parts)
        if !hasGit, !quiet {
            note("the image has no git: changes in the VM will be pulled as one commit")
        }
        for part in parts { try await remember(part) }
        try await checkout.set(names.owner, text: machine)
        if !credentials.isEmpty {
            let sync = CredentialSync(shell: shell, checkout: checkout, names: names)
            try await sync.send(credentials, repository: hasGit ? path : nil)
        }
    }

    /// Names what was opened, so that git keeps it.
    private func remember(_ part: WorkspacePart) async throws {
        try await checkoutSet(part, part.names.base, part.base)
        guard part.opened != part.base else { return try await checkoutSet(part, part.names.opened, part.opened) }
        try await part.scratch.run("creating the workspace's refs", ["update-ref", "refs/kept/opened", part.opened])
        try await git.succeed(
            "saving uncommitted changes",
            [
                "-c", "core.hooksPath=/dev/null", "-c", "protocol.file.allow=always", "fetch", "--quiet", "--no-tags",
                "--no-prune", "--no-recurse-submodules", "--no-write-fetch-head", "--no-auto-maintenance",
                part.scratch.path, "+refs/kept/opened:\(part.names.opened)",
            ], in: part.checkout.top, limit: GitProgram.long)
    }

    private func checkoutSet(_ part: WorkspacePart, _ reference: String, _ commit: String) async throws {
        try await part.checkout.set(reference, commit)
    }

    /// The name, which nothing may have yet. Errors: ``ErrorCode/conflict``.
    private func name(_ wanted: String?) async throws -> String {
        let machines = try await client.machines.list()
        let taken = Set(machines.map(\.metadata.name))
        let references = try await checkout.references(below: WorkspaceNames.root).keys
        let used = taken.union(references.compactMap { $0.split(separator: "/").first.map { String($0) } })
        if let wanted {
            try Names.checkLabel(wanted, kind: "workspace")
            guard used.contains(wanted) else { return wanted }
            throw CoveyError(
                .conflict, "a VM or workspace named \(wanted) already exists",
                remedy: "choose another --name, or close it: covey workspace close \(wanted)")
        }
        let first = WorkspaceNames.suggested(checkout.top)
        var (name, number) = (first, 1)
        while used.contains(name) {
            number += 1
            name = "\(first)-\(number)"
        }
        return name
    }

    /// Undoes a half-made workspace.
    private func takeBack(_ machine: String, _ parts: [WorkspacePart], _ names: WorkspaceNames) async {
        do {
            let client = client
            // Also after Ctrl-C, which has cancelled what runs here.
            try await Task {
                do {
                    _ = try await client.machines.delete(machine, force: true, purge: true)
                } catch let error as CoveyError where error.code == .notFound {
                    // It was never there, or has gone by itself.
                }
                try await CredentialReceipt(machine: machine).remove()
                for part in parts {
                    for reference in [names.base, names.opened, names.credentials, names.owner] {
                        try await part.checkout.remove(reference)
                    }
                }
            }.value
        } catch {
            note("vm \(names.name) could not be deleted; remove it with covey vm rm -f: \(error)")
        }
    }
}

/// Work that Ctrl-C ends, so that it can be undone.
enum Interruptible {
    /// Runs `body`. Errors: ``ErrorCode/cancelled`` after a signal.
    static func run(_ body: @escaping @Sendable () async throws -> Void) async throws {
        let caught = SignalStream([SIGINT, SIGTERM])
        defer { caught.stop() }
        try await withThrowingTaskGroup(of: Bool.self) { group in
            group.addTask {
                try await body()
                return true
            }
            group.addTask {
                for await _ in caught.signals { return false }
                return true
            }
            defer { group.cancelAll() }
            guard try await group.next() == true else { throw CoveyError(.cancelled, "interrupted") }
        }
    }
}
