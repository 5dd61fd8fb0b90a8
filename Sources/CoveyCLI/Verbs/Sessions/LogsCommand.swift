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

    @Option(help: "Show only entries newer than this duration, such as 10m.")
    var since: DurationArgument?

    @Option(name: [.long, .customShort("n")], help: "Show only this many of the most recent lines.")
    var tail: Int?

    @Flag(help: "Show the serial console log.")
    var console = false

    @Argument(help: "The VM, or VM/EXEC for a process started by exec.")
    var target: ExecReference

    func validate() throws {
        if let tail, tail < 0 { throw ValidationError("--tail must be a number of lines") }
    }

    func perform() async throws -> Int32 {
        let now = wallClockTime().milliseconds
        let since = since.map { Timestamp(milliseconds: now - $0.duration.wholeMilliseconds) }
        let streams = try StandardStreams()
        return try await global.connect { client in
            try await client.logs(
                target.machine, exec: target.exec, console: console, follow: follow, since: since,
                tail: tail
            ) { chunk in
                let descriptor = chunk.stream == .stderr ? STDERR_FILENO : STDOUT_FILENO
                try await streams.write(descriptor, chunk.bytes)
            }
            return 0
        }
    }
}
