internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

struct VMConnectionsCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "connections", abstract: "Show what a VM was allowed and denied to reach.",
        discussion: """
            It lists refused DNS lookups, denied connections, and all connections that a name rule or a secret applies to. \
            Repeats are counted, and the latest \(ConnectionLog.limit) entries are kept.

            Example: covey vm connections agent
            """)

    @OptionGroup var global: GlobalOptions
    @Flag(name: .shortAndLong, help: "Keep printing new entries and repeats.") var follow = false
    @Argument(help: "The VM.") var vm: String

    private static var columns: [Column<ConnectionRecord>] {
        [
            Column("LAST") { "\($0.time)" }, Column("COUNT") { "\($0.count)" },
            Column("VERDICT", \.attempt.verdict.rawValue),
            Column("KIND", \.attempt.kind), Column("NAME") { $0.attempt.name ?? "-" },
            Column("ADDRESS") { $0.attempt.address?.description ?? "-" },
            Column("PORT") { $0.attempt.port?.description ?? "-" },
            Column("DETAIL") { $0.attempt.detail ?? "-" },
        ]
    }

    func perform(with client: CoveyClient) async throws {
        var shown: Set<ConnectionRecord> = []
        while true {
            let records = try await client.machines.connections(vm)
            let new = records.filter { !shown.contains($0) }
            if !follow || !new.isEmpty {
                try global.printed.list(new, Self.columns) { $0.attempt.name ?? $0.attempt.address?.description ?? "-" }
            }
            guard follow else { return }
            shown = Set(records)
            // The kernel announces no refusal, so the log is polled.
            try await Task.sleep(for: .seconds(1))
        }
    }
}
