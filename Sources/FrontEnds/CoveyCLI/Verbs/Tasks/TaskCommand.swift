internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey task`.
struct TaskCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "task", abstract: "Run batch work: queued commands with retries, arrays and schedules.",
        discussion: "Example: covey task run debian uname -a",
        subcommands: [
            TaskRunCommand.self, TaskListCommand.self, TaskInspectCommand.self, TaskLogsCommand.self,
            TaskWaitCommand.self, TaskCancelCommand.self, TaskRetryCommand.self, TaskCopyCommand.self,
            TaskRemoveCommand.self,
        ])
}

/// `covey task ls`.
private struct TaskListCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List tasks, or those of an array or a schedule.",
        discussion: "Example: covey task ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "An array or a schedule.")
    var task: String?

    func perform() async throws -> Int32 {
        let columns: [Column<BatchTask>] = [
            Column("NAME") { $0.metadata.name },
            Column("STATE") { $0.spec.deleting ? "deleting" : $0.status.phase.rawValue },
            Column("ATTEMPTS") { $0.status.attempts.last.map { "\($0.number)" } ?? "-" },
            Column("EXIT") { $0.status.attempts.last?.result?.exitCode.map { "\($0)" } ?? "-" },
            Column("NODE") { $0.status.attempts.last?.nodeName ?? "-" },
            Column("CREATED") { $0.metadata.createdAt.inSeconds },
            Column("DETAIL") { $0.detail },
        ]
        let tasks = try await global.connect { try await $0.tasks.list(of: task) }
        try global.printed.list(tasks.inOrder, columns) { $0.metadata.name }
        return 0
    }
}

/// `covey task inspect`.
private struct TaskInspectCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show a task with its attempts.",
        discussion: "Example: covey task inspect build")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The task.")
    var task: String

    func perform() async throws -> Int32 {
        let found = try await global.connect { try await $0.tasks.get(task) }
        try global.printed.object(found, name: found.metadata.name)
        return 0
    }
}

/// `covey task wait`.
private struct TaskWaitCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "wait", abstract: "Wait until tasks have their results.",
        discussion: """
            Exits like `covey task run` for the first task that did not succeed.

            Example: covey task wait build --timeout 1h
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The tasks.")
    var tasks: [String]

    func exitCode(of error: CoveyError) -> Int32 { error.code == .deadline ? error.code.exitCode : error.relayExitCode }

    func perform(with client: CoveyClient) async throws -> Int32 {
        guard let limit = timeout?.duration else { return try await wait(client) }
        return try await withDeadline(limit, "waiting for \(tasks.joined(separator: ", "))") {
            try await wait(client)
        }
    }

    private func wait(_ client: CoveyClient) async throws -> Int32 {
        var code: Int32 = 0
        for name in tasks {
            let task = try await client.tasks.get(name)
            guard task.spec.options.schedule == nil || task.spec.isAborted else {
                throw CoveyError(
                    .conflict, "task \(name) is a schedule, which never finishes",
                    remedy: "wait for one of its runs: covey task ls \(name)")
            }
            let ended = try await client.result(of: task)
            try global.printed.mutated(ended, name: ended.metadata.name)
            let own = ended.reportResult()
            if code == 0 { code = own }
        }
        return code
    }
}

/// `covey task cancel`.
private struct TaskCancelCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "cancel", abstract: "End tasks, arrays or schedules.",
        discussion: "Logs are kept.\n\nExample: covey task cancel build")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The tasks.")
    var tasks: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(tasks) { name in
            let asked = try await client.tasks.cancel(name)
            let task = try await client.settle(asked, "cancelling") { $0.status.phase.isFinal } ?? asked
            try global.printed.mutated(task, name: task.metadata.name)
        }
    }
}

/// `covey task retry`.
private struct TaskRetryCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "retry", abstract: "Queue failed or cancelled tasks again.",
        discussion: "Of an array, only the tasks that did not succeed run again.\n\nExample: covey task retry build")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The tasks.")
    var tasks: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(tasks) { name in
            let task = try await client.tasks.retry(name)
            try global.printed.mutated(task, name: task.metadata.name)
        }
    }
}

/// `covey task rm`.
private struct TaskRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete tasks with their logs and files.",
        discussion: "Example: covey task rm build",
        aliases: ["delete"])

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Also delete a task that is running.")
    var force = false

    @Argument(help: "The tasks.")
    var tasks: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(tasks) { name in
            let task = try await client.tasks.delete(name, force: force)
            _ = try await client.settle(task, "deleting") { _ in false }
            try global.printed.mutated(task, name: task.metadata.name)
        }
    }
}
