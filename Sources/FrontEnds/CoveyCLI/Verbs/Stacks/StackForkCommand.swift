internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import FoundationEssentials

/// `covey stack fork`.
struct StackForkCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "fork", abstract: "Make a private, running copy of a stack or Compose project, with its data.",
        discussion: """
            All disks are from one instant. Each VM keeps its memory where that can be forked, and otherwise boots. The \
            copy has its own volumes, networks and loopback ports, and cannot reach the original. Ctrl-C removes it.

            Example: covey stack fork shop --as pr42 --ttl 2d --idle 10m
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .customLong("as"), help: ArgumentHelp("The name of the copy.", valueName: "name"))
    var copy: String

    @Option(help: "Remove the copy with its volumes after this long, such as 2d.")
    var ttl: TimeOrNone?

    @Option(help: "Suspend the copy after it has been idle this long, such as 10m. A connection wakes it.")
    var idle: TimeOrNone?

    @OptionGroup var grants: CopyGrantOptions

    @Option(
        name: .customLong("dir"),
        help: ArgumentHelp("Mount another host directory in place of the original's. Repeatable.", valueName: "old=new")
    )
    var directories: [KeyValue] = []

    @Flag(help: "Print the plan, and create nothing.")
    var dryRun = false

    @Argument(help: "The stack or Compose project.")
    var name: String

    func perform(with client: CoveyClient) async throws {
        var options = StackForkOptions(name: copy)
        options.ttl = ttl?.duration
        options.idle = idle?.duration
        options.egress = grants.egress
        options.keeps = Set(grants.keep)
        options.dryRun = dryRun
        for pair in directories { options.directories[pair.key.absolutePath] = pair.value.absolutePath }
        let report = try await client.stacks.fork(name, options)
        if global.quiet || [.json, .yaml].contains(global.printed.format) {
            return try global.printed.mutated(report, name: report.name)
        }
        let reasons = report.members.compactMap { member in member.reason.map { "vm \(member.name) boots: \($0)" } }
        for note in report.notes + reasons { Standard.error("note: \(note)\n") }
        var columns: [Column<StackForkReport.Member>] = [
            Column("NAME") { $0.name }, Column("COPY OF") { $0.original }, Column("START") { $0.start.rawValue },
        ]
        if !dryRun {
            columns.append(Column("ADDRESS") { $0.addresses.first ?? "-" })
            columns.append(
                Column("PORTS") { member in
                    let ports = member.ports + member.clusterPorts.map { "cluster:\($0)" }
                    return ports.isEmpty ? "-" : ports.joined(separator: ",")
                })
        }
        try global.printed.list(report.members, columns) { $0.name }
    }
}

/// What the copy of a stack gets of its original.
struct CopyGrantOptions: ParsableArguments {
    @Option(help: "The copy's outbound traffic: open, closed (default) or rules, as for a network.")
    var egress: EgressPolicy?

    @Option(help: ArgumentHelp("Give the copy what the original has of this. Repeatable.", valueName: "what"))
    var keep: [StackForkOptions.Grant] = []
}

extension StackForkOptions.Grant: ExpressibleByArgument {}

extension String {
    /// A path from the working directory on, without `.` and `..`.
    var absolutePath: String {
        (hasPrefix("/") ? self : "\(FileManager.default.currentDirectoryPath)/\(self)").plainPath
    }
}
