internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey workspace open`.
struct WorkspaceOpenCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "open", abstract: "Create a workspace VM from a git checkout.",
        discussion: """
            Copies the current commit and its history, limited to the last 50 commits if the history exceeds 1000 \
            commits or 64 MiB. Checked-out submodules are included, and LFS files are copied as pointers. The VM gets \
            the checkout's user.name and user.email. If the image has no git, only the files are copied, and changes \
            are pulled as one commit. The default name is that of the directory. The VM is isolated from other \
            VMs, unless --network names a network. Commands of covey exec start in the checkout.

            With --snapshot or --pool, the VM starts from a prepared one. It has none of that VM's secrets and egress \
            rules, and takes only the VM options of covey run --pool.

            Example: covey workspace open ~/src/app --image debian --dirty --memory 1G
            Example: covey workspace open ~/src/app --pool agents --egress api.example.com:443
            """)

    @OptionGroup var machine: MachineOptions
    @OptionGroup(title: "Global options") var global: GlobalOptions

    @Option(help: "The image (default: workspace.image from the user configuration, else dev).")
    var image: String?

    @Option(help: "Restore the VM from this snapshot, instead of using an image.")
    var snapshot: String?

    @Option(help: "Take the VM from this pool, instead of using an image.")
    var pool: String?

    @Flag(help: "Include uncommitted changes and untracked files that are not ignored.")
    var dirty = false

    @Option(help: "Number of recent commits to copy; 0 copies all.")
    var depth: Int?

    @Option(help: "Path of the checkout in the VM.")
    var path = "/workspace"

    @Flag(name: .customLong("no-credentials"), help: "Do not copy the configured credentials.")
    var noCredentials = false

    @Argument(help: "A directory in the checkout (default: the current directory).", completion: .directory)
    var directory = "."

    var source: WorkspaceSource {
        if let snapshot { return .snapshot(snapshot) }
        if let pool { return .pool(pool) }
        return .image
    }

    func validate() throws {
        if [image, snapshot, pool].count(where: { $0 != nil }) > 1 {
            throw ValidationError("use only one of --image, --snapshot and --pool")
        }
        if machine.noStart {
            throw ValidationError("--no-start cannot be used: the VM must run to receive the checkout")
        }
        if machine.wait != nil {
            throw ValidationError("--wait cannot be used: the command always waits until the checkout is copied")
        }
        if let depth, depth < 0 { throw ValidationError("--depth must be a number of commits, or 0 for all") }
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        if !path.hasPrefix("/") || path.count < 2 || path.utf8.count > 256 || parts.contains("..") {
            throw ValidationError("--path must be an absolute path in the VM, such as /workspace")
        }
    }

    func perform() async throws -> Int32 {
        let git = try GitProgram()
        let checkout = try await Checkout(directory, git: git)
        let settings = try await WorkspaceSettings.ofUser()
        let imageName: String = source == .image ? image ?? settings.image : ""
        var wanted = try machine.request(image: imageName, program: nil)
        wanted.files = try await machine.files()
        if wanted.networks == nil { wanted.runtimeOptions.isolated = true }
        try source.check(wanted)
        let request = wanted
        return try await global.connect { client in
            let opening = WorkspaceOpening(
                client: client, git: git, checkout: checkout, source: source, dirty: dirty, depth: depth, path: path,
                credentials: noCredentials ? [] : settings.credentials, limit: machine.timeout?.duration,
                quiet: global.quiet)
            let opened = try await opening.open(request, name: machine.name)
            try global.printed.mutated(opened, name: opened.metadata.name)
            return 0
        }
    }
}
