internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey stack`.
struct StackCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stack", abstract: "List, fork and remove stacks and Compose projects.",
        discussion: """
            covey apply -f FILE creates a stack, and docker compose a project.

            Example: covey stack fork shop --as pr42 --ttl 2d --idle 10m
            """,
        subcommands: [StackListCommand.self, StackForkCommand.self, StackSetCommand.self, StackRemoveCommand.self])
}

/// `covey stack ls`.
private struct StackListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List stacks, Compose projects, and services that are part of neither.",
        discussion: """
            Each can be backed up as a whole, with covey backup create --stack NAME.

            Example: covey stack ls
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<StackSummary>] = [
            Column("NAME") { $0.name },
            Column("KIND") { $0.kind.rawValue },
            Column("MEMBERS") { "\($0.machines.count + $0.services.count)" },
            Column("RUNNING VMS") { "\($0.running)" },
            Column("ASLEEP") { "\($0.sleeping)" },
            Column("COPY OF") { $0.original ?? "-" },
            Column("EXPIRES") { $0.expiresAt?.inSeconds ?? "-" },
            Column("SCHEDULE") { $0.backups.map { "every \($0.every.text), keep \($0.keep)" } ?? "-" },
            Column("LAST BACKUP") { $0.backup?.takenAt?.inSeconds ?? "-" },
            Column("MESSAGE") { $0.warning ?? "-" },
        ]
        try global.printed.list(try await client.stacks.list(), columns) { $0.name }
    }
}

/// `covey stack set`.
private struct StackSetCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Let a stack sleep while it is idle, or change the TTL of a copy.",
        discussion: """
            Its VMs sleep and wake together. A connection to one of them, exec, ssh and cp wake them.

            Example: covey stack set shop --idle 10m
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Suspend the stack after it has been idle this long, such as 10m, or none.")
    var idle: TimeOrNone?

    @Option(help: "Remove the copy with its volumes this long from now, such as 2d, or none.")
    var ttl: TimeOrNone?

    @Argument(help: "The stack or Compose project.")
    var name: String

    func validate() throws {
        if idle == nil, ttl == nil { throw ValidationError("nothing to change: specify --idle or --ttl") }
    }

    func perform(with client: CoveyClient) async throws {
        let change = idle.map { $0.duration.map(IdleChange.after) ?? .never }
        let stack = try await client.stacks.update(name, idle: change, ttl: ttl.map { $0.duration ?? .zero })
        try global.printed.mutated(stack, name: stack.name)
    }
}

/// `covey stack rm`.
private struct StackRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Remove a stack or Compose project: its VMs, services, networks and schedule.",
        discussion: """
            It removes only what the stack has created. Its backups stay, and so do volumes and networks that others \
            need. The removal continues after Ctrl-C.

            Example: covey stack rm pr42 --volumes
            """, aliases: ["remove"])

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Also move the volumes that it has created to the trash.")
    var volumes = false

    @OptionGroup var purge: PurgeOption

    @Argument(help: "The stack or Compose project.")
    var name: String

    func perform(with client: CoveyClient) async throws {
        global.show(notes: try await client.stacks.delete(name, volumes: volumes, purge: purge.isSet))
        try global.printed.mutated(["name": name], name: name)
    }
}
