internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey audit`.
struct AuditCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit", abstract: "Show who has done what.", discussion: "Example: covey audit ls --since 1h",
        subcommands: [AuditListCommand.self, AuditVerifyCommand.self])
}

/// `covey audit ls`.
private struct AuditListCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List changes, sessions and denials, from all nodes.",
        discussion: """
            It shows all tenants unless --tenant is given. If a node cannot be reached, the exit code is 5.

            Example: covey audit ls --since 1h --subject uid:1000
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    @Option(help: SinceArgument.help)
    var since: SinceArgument?

    @Option(help: "Show only this caller's entries, such as uid:1000.")
    var subject: String?

    @Flag(help: "Show only denied calls.")
    var denied = false

    @Option(name: [.customShort("n"), .long], help: "Show the newest so many entries, up to 10000.")
    var tail = 100

    func validate() throws { if tail < 1 { throw ValidationError("--tail must be at least 1") } }

    func perform() async throws -> Int32 {
        var filter = AuditFilter()
        (filter.tenant, filter.subject, filter.onlyDenials, filter.limit) = (global.tenant, subject, denied, tail)
        filter.since = since?.start(now: wallClockTime())
        let (entries, unreachable) = try await global.connect { [filter] in try await $0.audit.list(filter) }
        let columns: [Column<AuditEntry>] = [
            Column("TIME") { $0.time.inSeconds }, Column("NODE") { $0.node },
            Column("SUBJECT") { $0.subject + ($0.creator.map { " (\($0))" } ?? "") },
            Column("SOURCE") { $0.source }, Column("TENANT") { $0.tenant ?? "-" }, Column("METHOD") { $0.method },
            Column("RESOURCE") { $0.resource ?? "-" }, Column("RESULT") { $0.result },
        ]
        try global.printed.list(entries, columns) { "\($0.node)/\($0.sequence)" }
        for (node, reason) in unreachable.sorted(by: <) {
            Standard.error("warning: the entries of node \(node) are missing: \(TerminalText.line(reason))\n")
        }
        return unreachable.isEmpty ? 0 : ErrorCode.unavailable.exitCode
    }
}

/// `covey audit verify`.
private struct AuditVerifyCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Check every node's audit log for edits, gaps and truncation.",
        discussion: """
            The exit code is 1 if a log is damaged or could not be checked.

            Example: covey audit verify
            """)

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        let verdicts = try await global.connect { try await $0.audit.verify() }
        let columns: [Column<AuditVerdict>] = [
            Column("NODE") { $0.node }, Column("ENTRIES") { "\($0.entries)" },
            Column("RESULT") { $0.problems.isEmpty ? "intact" : $0.problems.joined(separator: "; ") },
        ]
        try global.printed.list(verdicts, columns) { $0.node }
        return verdicts.allSatisfy(\.problems.isEmpty) ? 0 : 1
    }
}
