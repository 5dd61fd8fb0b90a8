internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey backup restore`.
struct BackupRestoreCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Create a VM and its volumes from a backup, and start it.",
        discussion: """
            It needs no image or kernel on this host, and overwrites nothing: a volume whose name is taken gets another.

            Example: covey backup restore 5f0c9a1e --as db
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @Option(name: .customLong("as"), help: "The new VM's name. Default: the name that it had.")
    var name: String?

    @Option(help: "The node that gets its volumes. Default: the one that is called.")
    var node: String?

    @Flag(help: "Leave the VM stopped.")
    var noStart = false

    @Argument(help: "The backup's ID, or its first or last characters.")
    var id: String

    func perform(with client: CoveyClient) async throws {
        let progress = Progress(quiet: global.quiet)
        defer { progress.clear() }
        let restored = try await client.backups.restore(
            id, in: store.name, as: name ?? "", on: node ?? "", starts: !noStart
        ) {
            progress.show($0)
        }
        progress.clear()
        for note in restored.notes { Standard.error("note: \(note)\n") }
        var machine = restored.machine
        do { try await client.finishShowing(restored.start, quiet: global.quiet) } catch let error as CoveyError {
            throw error.with(context: "vm \(machine.metadata.name) is restored, but did not start")
        }
        machine = try await ifFound { [id = machine.metadata.id] in try await client.machines.get("\(id)") } ?? machine
        try global.printed.mutated(machine, name: machine.metadata.name)
    }
}

/// `covey backup verify`.
struct BackupVerifyCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Test a backup by booting it in isolation.",
        discussion: """
            All of its data is downloaded and checked. A temporary VM without a network then has to pass the original's \
            --ready and health checks, and is deleted.

            Example: covey backup verify 5f0c9a1e
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @Option(help: "The node that downloads it. Default: the one that is called.")
    var node: String?

    @Option(help: "How long the VM may take to become ready. Default: 5m.")
    var readyTimeout: DurationArgument?

    @Argument(help: "The backup's ID, or its first or last characters.")
    var id: String

    func perform(with client: CoveyClient) async throws {
        let progress = Progress(quiet: global.quiet)
        defer { progress.clear() }
        let backup = try await client.backups.verify(id, in: store.name, on: node ?? "", within: readyTimeout?.duration)
        {
            progress.show($0)
        }
        progress.clear()
        if !global.quiet { Standard.error("the backup of vm \(backup.vm) is intact, and its VM became ready\n") }
        try global.printed.mutated(backup, name: backup.id.description)
    }
}
