internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey stack`.
struct StackCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stack", abstract: "List stacks and Compose projects.",
        discussion: """
            covey apply -f FILE creates a stack, and docker compose a project.

            Example: covey stack ls
            """, subcommands: [StackListCommand.self])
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
            Column("SCHEDULE") { $0.backups.map { "every \($0.every.text), keep \($0.keep)" } ?? "-" },
            Column("LAST BACKUP") { $0.backup?.takenAt?.inSeconds ?? "-" },
            Column("MESSAGE") { $0.warning ?? "-" },
        ]
        try global.printed.list(try await client.stacks.list(), columns) { $0.name }
    }
}
