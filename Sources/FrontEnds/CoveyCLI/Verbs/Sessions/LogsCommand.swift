internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey logs`.
struct LogsCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "logs", abstract: "Print the output of a VM's command or console.",
        discussion: """
            With -f, follows the output across restarts until the VM stops and will not be restarted.

            Example: covey logs -f --since 10m web
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Follow new output.")
    var follow = false

    @Option(help: SinceArgument.help)
    var since: SinceArgument?

    @Option(name: [.long, .customShort("n")], help: "Show only this many of the most recent lines, or all.")
    var tail: LineCount?

    @Flag(name: .shortAndLong, help: "Put its time before each line. The console has no times.") var timestamps = false

    @Flag(help: "Show the serial console log.")
    var console = false

    @Argument(help: "The VM, or VM/EXEC for a process started by exec.")
    var target: ExecReference

    func perform() async throws -> Int32 {
        let since = since?.start(now: wallClockTime())
        let streams = try StandardStreams()
        let stamper = Guarded(LogStamper())
        return try await global.connect { client in
            try await client.execs.logs(
                target.machine, exec: target.exec, console: console, follow: follow, since: since,
                tail: tail?.limit
            ) { chunk in
                let descriptor = chunk.stream == .stderr ? STDERR_FILENO : STDOUT_FILENO
                try await streams.write(
                    descriptor, timestamps ? stamper.use { $0.stamp(chunk).flatMap(\.self) } : chunk.bytes)
            }
            return 0
        }
    }
}

/// A number of lines, or `all`.
struct LineCount: ExpressibleByArgument, Sendable {
    /// Nil is all.
    let limit: Int?

    init?(argument: String) {
        limit = Int(argument)
        guard limit.map({ $0 >= 0 }) ?? (argument.lowercased() == "all") else { return nil }
    }
}
