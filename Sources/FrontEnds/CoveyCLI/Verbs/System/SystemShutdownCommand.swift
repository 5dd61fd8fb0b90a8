internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey system shutdown`.
struct SystemShutdownCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "shutdown", abstract: "Stop all VMs before a host shutdown.",
        discussion: """
            All VMs are shut down in parallel, and killed shortly before the deadline. They start again after the host \
            boots, unless their --on-host-shutdown is stay-down. covey-machines.service runs this command at every \
            host shutdown. If the host does not shut down, use --cancel to start them again.

            In a cluster, HA VMs are migrated first, unless covey cluster hold is in effect. One that has not left after \
            half of the time is stopped and replicated a last time. If that fails too, it waits for this host.

            Example: covey system shutdown --deadline 60s
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Time limit for the whole shutdown (default: 80s).")
    var deadline: DurationArgument?

    @Flag(help: "Start the VMs that a shutdown stopped.")
    var cancel = false

    func validate() throws {
        if cancel && deadline != nil { throw ValidationError("--cancel cannot be used with --deadline") }
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        let ends = try await client.system.shutDownHost(within: deadline?.duration, cancel: cancel)
        let columns: [Column<MachineShutdown>] = [
            Column("NAME") { $0.name },
            Column("STATE") {
                if let node = $0.node { return "moved to \(node)" }
                return cancel ? "restarting" : $0.isDone ? $0.phase.rawValue : "\($0.phase.rawValue), not stopped"
            },
        ]
        try global.printed.list(ends, columns) { $0.name }
        for end in ends {
            if let warning = end.warning { Standard.error("warning: vm \(end.name): \(warning)\n") }
        }
        let left = ends.filter { !$0.isDone }.map(\.name)
        guard !left.isEmpty else { return 0 }
        throw CoveyError(
            .deadline,
            "\(left.count == 1 ? "1 VM has" : "\(left.count) VMs have") not stopped in time: "
                + left.joined(separator: ", "), remedy: "they will be killed when the host shuts down")
    }
}
