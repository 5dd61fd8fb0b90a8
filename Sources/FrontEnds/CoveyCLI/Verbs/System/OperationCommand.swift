internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey operation`.
struct OperationCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "operation", abstract: "Manage long-running operations.",
        discussion: "Example: covey operation ls",
        subcommands: [
            OperationListCommand.self, OperationInspectCommand.self, OperationWatchCommand.self,
            OperationCancelCommand.self,
        ])
}

/// `covey operation ls`.
private struct OperationListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List operations, oldest first.", discussion: "Example: covey operation ls",
        aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<Operation>] = [
            Column("ID") { $0.metadata.id.description },
            Column("KIND") { $0.spec.kind.rawValue },
            Column("TARGET") { $0.spec.target.description },
            Column("STATE") { $0.status.state.rawValue },
            Column("CREATED") { $0.metadata.createdAt.inSeconds },
        ]
        try global.printed.list(try await client.operations.list(), columns) { $0.metadata.id.description }
    }
}

/// `covey operation inspect`.
private struct OperationInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of an operation.",
        discussion: "Example: covey operation inspect -o json 0197a1b2")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The operation's id, or an unambiguous part of it.")
    var id: String

    func perform(with client: CoveyClient) async throws {
        let operation = try await client.operations.get(id)
        try global.printed.object(operation, name: operation.metadata.id.description)
    }
}

/// `covey operation watch`.
private struct OperationWatchCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Show an operation's progress until it finishes.",
        discussion: "Example: covey operation watch 0197a1b2")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The operation's id, or an unambiguous part of it.")
    var id: String

    func perform(with client: CoveyClient) async throws -> Int32 {
        let progress = Progress(quiet: global.quiet)
        let last = try await client.operations.watch(id) { progress.show($0) }
        progress.clear()
        try global.printed.object(last, name: last.metadata.id.description)
        if let error = last.status.error { throw error }
        return last.status.state == .cancelled ? ErrorCode.cancelled.exitCode : 0
    }
}

/// `covey operation cancel`.
private struct OperationCancelCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "cancel", abstract: "Cancel an operation.",
        discussion: "Example: covey operation cancel 0197a1b2")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The operation's id, or an unambiguous part of it.")
    var id: String

    func perform(with client: CoveyClient) async throws {
        let operation = try await client.operations.cancel(id)
        try global.printed.mutated(operation, name: operation.metadata.id.description)
    }
}
