internal import ArgumentParser
internal import CoveyConfiguration

/// `covey daemon`: runs the daemon in the foreground.
struct DaemonCommand: AsyncParsableCommand, HostCommand {
    static let configuration = CommandConfiguration(
        commandName: "daemon", abstract: "Run the daemon in the foreground.",
        discussion: """
            VMs keep running when the daemon exits, and the next daemon adopts them. SIGHUP reloads the configuration; \
            `covey config show` lists which settings need a restart instead.

            Example: covey daemon --root /srv/covey
            """)

    @Option(help: "Keep all files under this directory instead of /var/lib/covey and /run/covey.")
    var root: String?

    @Option(help: "The configuration file.")
    var config: String?

    @Option(help: "Log level: trace, debug, info, notice, warning, error or critical.")
    var logLevel: String?

    @Option(
        help:
            "State store: sqlite, etcd (managed), or etcd://HOST:PORT,…/PREFIX?ca=FILE&cert=FILE&key=FILE."
    )
    var store: String?

    @Option(help: "Node name, unique within the store (default: the host name).")
    var nodeName: String?

    @Flag(help: "Create the daemon's directories and identity, print the instance id, and exit.")
    var prepare = false

    func run() async throws {
        var flags: [SettingKey: String] = [:]
        if let logLevel { flags[.logLevel] = logLevel }
        if let store { flags[.store] = store }
        if let nodeName { flags[.nodeName] = nodeName }
        try await OfflineActions.current.runDaemon(
            DaemonLaunch(root: root, file: config, flags: flags, preparesOnly: prepare))
    }
}
