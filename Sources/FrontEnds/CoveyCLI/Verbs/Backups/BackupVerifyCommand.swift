internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey backup verify`.
struct BackupVerifyCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Test a backup by reading it, and by booting it in isolation.",
        discussion: """
            All of its data is downloaded and checked. A VM's backup then has to become ready in a temporary VM without a \
            network. With --boot, a stack's backup is drilled: it is restored as a confined copy, whose members have to \
            become ready and whose command has to succeed, and the copy is removed.

            Example: covey backup verify 5f0c9a1e
            Example: covey backup verify --stack shop --boot --in db -- pg_isready
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption
    @OptionGroup var stack: BackupStackOption

    @Flag(help: "Also boot a stack's backup.")
    var boot: Bool = false

    @Option(help: "The node that downloads it. Default: the one that is called.")
    var node: String?

    @Option(help: "How long each VM may take to become ready, and the command to end. Default: 5m.")
    var readyTimeout: DurationArgument?

    @OptionGroup var directories: RestoreDirectoryOptions

    @Argument(help: "The backup's ID, or its first or last characters. --stack takes the newest instead.")
    var id: String?

    @OptionGroup var drill: DrillCheckOptions

    func validate() throws {
        try stack.validate(or: id, "a backup's ID")
        guard boot || drill.value == nil else { throw ValidationError("a command needs --boot") }
    }

    func perform(with client: CoveyClient) async throws {
        let progress = Progress(quiet: global.quiet)
        defer { progress.clear() }
        let backups: BackupClient = client.backups
        try await directories.asking(backups, nil, progress) { places in
            var options: BackupClient.VerifyOptions = BackupClient.VerifyOptions()
            options.ofStack = id == nil
            options.boots = boot
            options.check = drill.value
            options.directories = places
            let backup = try await backups.verify(
                id ?? stack.name ?? "", in: store.name, on: node ?? "", within: readyTimeout?.duration, options
            ) { progress.show($0) }
            progress.clear()
            let verdict =
                backup.isOfWholeStack
                ? "the backup of stack \(backup.stack?.name ?? "") is intact"
                    + (boot ? ", and has passed its drill" : "")
                : "the backup of vm \(backup.vm) is intact, and its VM became ready"
            if !global.quiet { Standard.error(verdict + "\n") }
            try global.printed.mutated(backup, name: backup.id.description)
        }
    }
}

/// The command of a drill.
struct DrillCheckOptions: ParsableArguments {
    @Option(name: .customLong("in"), help: "The member that runs the command, if the stack has several.")
    var member: String?

    @Argument(parsing: .postTerminator, help: "A command that has to succeed in the drill's copy, after --.")
    var command: [String] = []

    var value: DrillCheck? { command.isEmpty ? nil : DrillCheck(member: member ?? "", command: command) }

    func validate() throws {
        guard member == nil || !command.isEmpty else { throw ValidationError("--in needs a command, after --") }
    }
}
