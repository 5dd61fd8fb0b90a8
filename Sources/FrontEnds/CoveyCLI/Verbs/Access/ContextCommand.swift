internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey context`.
struct ContextCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "context", abstract: "Choose the daemon that commands go to.",
        discussion: """
            covey login creates a context; `local` is the daemon on this host. COVEY_CONTEXT selects one for a single \
            command, and --host and COVEY_HOST come before both.

            Example: covey context use local
            """,
        subcommands: [ContextListCommand.self, ContextUseCommand.self, ContextRemoveCommand.self])

    static func warnIfOverridden() {
        guard let name = ["COVEY_HOST", "COVEY_CONTEXT"].first(where: { Contexts.variable($0) != nil }) else { return }
        Standard.error("warning: \(name) is set, and comes before the current context\n")
    }
}

/// `covey context ls`.
private struct ContextListCommand: Verb {
    /// A context without its credential.
    private struct Row: Encodable {
        let name: String
        let current: Bool
        let endpoints: [String]
        let tenant: String?
    }

    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List contexts.", discussion: "Example: covey context ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        let all = try Contexts.load()
        let rows = ([Contexts.local] + all.saved.keys.sorted()).map { name in
            Row(
                name: name, current: name == all.current,
                endpoints: all.saved[name]?.api.servers ?? ["\(DaemonEndpoint.standard)"],
                tenant: all.saved[name]?.tenant)
        }
        let columns: [Column<Row>] = [
            Column("NAME") { $0.name }, Column("CURRENT") { $0.current ? "yes" : "no" },
            Column("TENANT") { $0.tenant ?? "-" }, Column("ENDPOINTS") { $0.endpoints.joined(separator: ",") },
        ]
        try global.printed.list(rows, columns) { $0.name }
        return 0
    }
}

/// `covey context use`.
private struct ContextUseCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "use", abstract: "Make a context the current one.", discussion: "Example: covey context use local")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The context.")
    var name: String

    func perform() async throws -> Int32 {
        var all = try Contexts.load()
        _ = try all.context(name)
        all.current = name
        try all.save()
        ContextCommand.warnIfOverridden()
        try global.printed.mutated(["name": name], name: name)
        return 0
    }
}

/// `covey context rm`.
private struct ContextRemoveCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete a context and its saved credential, which is not revoked.",
        discussion: "Example: covey context rm staging", aliases: ["remove"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The context.")
    var name: String

    func perform() async throws -> Int32 {
        var all = try Contexts.load()
        guard try all.context(name) != nil else { throw ValidationError("the context local cannot be deleted") }
        all.saved[name] = nil
        if all.current == name {
            all.current = Contexts.local
            if !global.quiet { Standard.error("commands now go to the daemon on this host\n") }
        }
        try all.save()
        try global.printed.mutated(["name": name], name: name)
        return 0
    }
}
