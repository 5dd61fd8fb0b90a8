internal import ArgumentParser
internal import CoveyClient

/// `covey system backup`.
struct SystemBackupCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Write a consistent backup of the daemon's state to a file.",
        discussion: """
            The backup contains the spec and status of VMs, images, kernels, volumes and networks, but no disk \
            contents. It is readable only by its owner.

            Example: covey system backup /var/backups/covey-2026-01-31
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "Output file, or - for standard output.")
    var file: String

    func perform() async throws -> Int32 {
        try await Download(what: "a backup", file: file).run(global) { try await $0.system.backup($1) }
    }
}
