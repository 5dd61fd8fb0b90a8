internal import ArgumentParser
internal import CoveyClient
internal import CoveyConfiguration
internal import CoveyModel
internal import CoveySystem

/// `covey workspace`.
struct WorkspaceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "workspace", abstract: "Work on git checkouts in VMs.",
        discussion: """
            A workspace is a VM with a copy of a git checkout. Changes made in the VM are pulled back as a branch; the \
            checkout's files are never modified.

            Example: covey workspace open && covey ssh app && covey workspace pull
            """,
        subcommands: [
            WorkspaceOpenCommand.self, WorkspaceListCommand.self, WorkspaceDiffCommand.self, WorkspacePullCommand.self,
            WorkspacePushCommand.self, WorkspaceCredentialsCommand.self, WorkspaceCloseCommand.self,
        ])
}

/// Which workspace a verb is about.
struct WorkspaceOptions: ParsableArguments, Sendable {
    @Option(
        name: .customShort("C"), help: "A directory in the checkout (default: the current directory).",
        completion: .directory)
    var directory = "."

    @Argument(help: "The workspace (default: the checkout's only workspace).")
    var workspace: String?
}

/// How much may come from a machine.
struct WorkspaceLimit: ParsableArguments, Sendable {
    @Option(name: .customLong("max-size"), help: "Maximum amount of data to accept from the VM.")
    var maxSize = ByteCount.gibibytes(1)
}

/// What the user's own configuration says of workspaces.
struct WorkspaceSettings: Sendable {
    let image: String
    let credentials: [CredentialFile]

    /// Reads it. Errors: ``ErrorCode/invalid``.
    static func ofUser() async throws -> WorkspaceSettings {
        try await BlockingPool("covey-workspace").run {
            let home = try SSHFolder.home()
            let folder = parentFolder(try SSHFolder.ofUser().path)
            let configuration = try UserConfiguration(file: "\(folder)/config.yaml")
            return WorkspaceSettings(
                image: configuration.workspaceImage ?? BuiltInImage.dev.rawValue,
                credentials: try KnownCredentials.resolve(configuration.workspaceCredentials, home: home))
        }
    }
}

/// `covey workspace ls`.
private struct WorkspaceListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List workspaces.", discussion: "Example: covey workspace ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        var found: [Workspace]
        do {
            let search = WorkspaceSearch(client: client, git: try GitProgram())
            found = try await search.all()
            found += try await search.gone(try await Checkout(".", git: search.git), besides: found)
        } catch let error as CoveyError where [.invalid, .unsupported, .denied].contains(error.code) {
            // Not in a checkout of one's own, or without git: those that have a machine.
            found = try await client.machines.list().compactMap { Workspace($0) }
        }
        let columns: [Column<Workspace>] = [
            Column("NAME") { $0.name },
            Column("MACHINE") { $0.machine ?? "-" },
            Column("STATE") { $0.phase?.rawValue ?? "gone" },
            Column("IMAGE") { $0.image ?? "-" },
            Column("OPENED") { String($0.base.prefix(12)) },
            Column("PATH") { $0.path.isEmpty ? "-" : $0.path },
            Column("CHECKOUT") { GuestText.plain($0.folder) },
        ]
        try global.printed.list(found, columns) { $0.name }
    }
}

/// `covey workspace diff`.
private struct WorkspaceDiffCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show the changes made in a workspace since it was opened.",
        discussion: """
            Prints committed and uncommitted changes as one patch for git apply. With -o json, lists the changed files.

            Example: covey workspace diff --stat
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var chosen: WorkspaceOptions
    @OptionGroup var limit: WorkspaceLimit

    @Flag(help: "Show only the number of changed lines per file.")
    var stat = false

    private struct Difference: Encodable {
        struct File: Encodable {
            var path: String
            var status: String
        }
        var workspace: String
        var files: [File]
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await WorkspaceSession.with(client, chosen.workspace, folder: chosen.directory) { session in
            let works = try await session.read(most: limit.maxSize)
            guard global.printed.format == .table else { return try await list(works, session.workspace) }
            for work in works {
                let prefix = work.part.path.isEmpty ? "" : "\(work.part.path)/"
                let (scratch, old) = (work.part.scratch, work.part.opened)
                let bytes =
                    stat
                    ? try await scratch.difference(old, work.newest, prefix: prefix, options: ["--stat"])
                    : try await scratch.difference(old, work.newest, prefix: prefix)
                if bytes.isEmpty { continue }
                // A summary's paths have no prefix.
                if stat, !prefix.isEmpty {
                    Standard.output("submodule \(GuestText.plain(work.part.path)):\n")
                }
                if Standard.isTerminal(1) {
                    let text = String(decoding: bytes, as: UTF8.self)
                    let plain = global.noColor || ProcessEnvironment["NO_COLOR"] != nil || stat
                    Standard.styledOutput(plain ? GuestText.lines(text) : GuestText.coloured(bytes))
                } else {
                    try await StandardStreams().write(1, bytes)
                }
            }
            return 0
        }
    }

    private func list(_ works: [PartWork], _ workspace: Workspace) async throws -> Int32 {
        var files: [Difference.File] = []
        for work in works {
            let listed = try await work.part.scratch.run(
                "comparing",
                [
                    "diff", "--no-ext-diff", "--no-textconv", "--no-renames", "--name-status", "-z", work.part.opened,
                    work.newest, "--",
                ])
            let words = listed.output.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
            for place in stride(from: 0, to: words.count - 1, by: 2) {
                let path = work.part.path.isEmpty ? words[place + 1] : "\(work.part.path)/\(words[place + 1])"
                files.append(Difference.File(path: path, status: words[place]))
            }
        }
        let difference = Difference(workspace: workspace.name, files: files)
        if global.printed.format == .name {
            for file in files { Standard.output("\(GuestText.plain(file.path))\n") }
        } else {
            try global.printed.object(difference, name: workspace.name)
        }
        return 0
    }
}

/// `covey workspace credentials`.
private struct WorkspaceCredentialsCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "credentials",
        abstract: "Copy the configured credentials into a workspace again, or remove them.",
        discussion: """
            Only credentials listed under workspace.credentials in ~/.config/covey/config.yaml are copied.

            Example: covey workspace credentials --remove app
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var chosen: WorkspaceOptions

    @Flag(help: "Remove the copied credentials from the VM.")
    var remove = false

    private struct Synced: Encodable {
        var workspace: String
        var files: [String]
    }

    func perform() async throws -> Int32 {
        let settings = try await WorkspaceSettings.ofUser()
        return try await global.connect { client in
            try await WorkspaceSession.with(client, chosen.workspace, folder: chosen.directory) { session in
                try session.requireRunning()
                let sync = CredentialSync(shell: session.shell, checkout: session.checkout, names: session.names)
                let files =
                    remove
                    ? try await sync.remove(settings.credentials)
                    : try await sync.send(settings.credentials, repository: nil)
                if files.isEmpty { note(remove ? "no credentials to remove" : "no credentials to copy") }
                if global.printed.format == .table {
                    for file in files { Standard.output("\(file)\n") }
                } else {
                    try global.printed.mutated(
                        Synced(workspace: session.workspace.name, files: files), name: session.workspace.name)
                }
                return 0
            }
        }
    }
}
