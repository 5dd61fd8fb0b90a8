internal import ArgumentParser
internal import CoveyConfiguration
internal import CoveyModel

/// `covey config`.
struct ConfigCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config", abstract: "Inspect the daemon's configuration.",
        discussion: "Example: covey config show",
        subcommands: [ConfigShowCommand.self])
}

/// `covey config show`.
struct ConfigShowCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Show each setting's value and source. Works without the daemon.",
        discussion: """
            APPLIES shows when a change takes effect: on `reload` (systemctl reload covey, or SIGHUP) or on `restart` \
            of the daemon. `covey doctor` lists changes that are waiting for a restart.

            Example: covey config show --root /srv/covey
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "The daemon's root directory (COVEY_ROOT).", completion: .directory)
    var root: String?

    @Option(help: "The configuration file (COVEY_CONFIG).", completion: .file())
    var config: String?

    func perform() async throws -> Int32 {
        let resolved = try ResolvedConfiguration.load(root: root, file: config, environment: ProcessEnvironment.all)
        let columns: [Column<Setting>] = [
            Column("SETTING") { $0.key },
            Column("VALUE") { $0.value.isEmpty ? "-" : $0.value },
            Column("SOURCE") { $0.source }, Column("APPLIES") { $0.applies },
        ]
        try global.printed.list(resolved.settings, columns) { $0.key }
        return 0
    }
}
