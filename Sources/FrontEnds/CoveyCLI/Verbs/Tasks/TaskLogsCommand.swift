internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey task logs`.
struct TaskLogsCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "logs", abstract: "Print the output of a task.",
        discussion: """
            Prints the newest attempt: for an array that of each task in order, and for a schedule that of its newest \
            run.

            Example: covey task logs -f build
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Follow new output and retries until the task has its result.")
    var follow = false

    @Option(help: "Print this attempt, counted from 1.")
    var attempt: Int?

    @Argument(help: "The task.")
    var task: String

    func perform(with client: CoveyClient) async throws {
        let (task, output) = (try await client.newestRun(of: task), try TaskOutput(client, quiet: global.quiet))
        if let attempt {
            try await output.print(try task.attempt(attempt), of: task, follow: follow)
        } else if follow {
            _ = try await output.follow(task)
        } else {
            for one in task.spec.hasChildren
                ? try await client.tasks.list(of: "\(task.metadata.id)").inOrder : [task]
            where !one.status.attempts.isEmpty {
                try await output.print(try one.attempt(nil), of: one, follow: false)
            }
        }
    }
}

extension CoveyClient {
    /// A task by name; for a schedule its newest run.
    func newestRun(of name: String) async throws -> BatchTask {
        let task = try await self.tasks.get(name)
        guard task.spec.options.schedule != nil else { return task }
        guard let run = try await tasks.list(of: name).inOrder.last else {
            throw CoveyError(.notFound, "schedule \(name) has no run yet", remedy: "covey task ls shows when it is due")
        }
        return run
    }
}
