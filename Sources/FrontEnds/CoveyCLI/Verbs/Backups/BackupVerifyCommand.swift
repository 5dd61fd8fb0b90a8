internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey backup verify`.
struct BackupVerifyCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Test a backup by booting it in isolation.",
        discussion: """
            All of its data is downloaded and checked. A temporary VM without a network then has to pass the original's \
            --ready and health checks, and is deleted. Of a stack's backup, all data is checked, and nothing is booted.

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
        let verdict =
            backup.isOfWholeStack
            ? "the backup of stack \(backup.stack?.name ?? "") is intact"
            : "the backup of vm \(backup.vm) is intact, and its VM became ready"
        if !global.quiet { Standard.error(verdict + "\n") }
        try global.printed.mutated(backup, name: backup.id.description)
    }
}
