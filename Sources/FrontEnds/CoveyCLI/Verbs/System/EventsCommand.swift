internal import ArgumentParser
internal import CoveyAPI
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

extension EventReason: ExpressibleByArgument {}

/// `covey events`.
struct EventsCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "events", abstract: "Show events from the last 24 hours.",
        discussion: """
            Repeated events are merged and counted. With -f and -o json, each event is a separate object.

            Example: covey events -f --vm web
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Follow new output.")
    var follow = false

    @Option(help: SinceArgument.help)
    var since: SinceArgument?

    @Option(help: "Show only this VM's events.")
    var vm: String?

    @Option(help: "Show only events with this reason, such as crashed. Repeatable.")
    var reason: [EventReason] = []

    private static var columns: [Column<Event>] {
        [
            Column("LAST") { $0.lastSeen.inSeconds },
            Column("TARGET") { $0.target.description },
            Column("REASON") { $0.reason.rawValue },
            Column("COUNT") { "\($0.count)" },
            Column("MESSAGE") { $0.message },
        ]
    }

    func perform() async throws -> Int32 {
        let filter = EventFilter(machine: vm, since: since?.start(now: wallClockTime()), reasons: reason)
        return try await global.connect { client in
            guard follow else {
                try global.printed.list(try await client.events.list(filter), EventsCommand.columns) {
                    $0.metadata.id.description
                }
                return 0
            }
            try await client.events.watch(filter) { event in
                switch global.printed.format {
                case .table:
                    Standard.output(
                        EventsCommand.columns.map { TerminalText.line($0.cell(event)) }.joined(separator: "  ") + "\n")
                case .json: Standard.output(try ModelPrinter.object(event, .json))
                case .yaml: Standard.output("---\n" + (try ModelPrinter.object(event, .yaml)))
                case .name: Standard.output(event.metadata.id.description + "\n")
                }
            }
            return 0
        }
    }
}
