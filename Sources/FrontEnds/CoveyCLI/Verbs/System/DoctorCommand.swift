internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey doctor`.
struct DoctorCommand: Verb, HostCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor", abstract: "Check the host and the daemon for problems and leaked resources.",
        discussion: """
            Works without the daemon. Some checks need root. Exits with 1 if a check fails.

            Example: covey doctor --fix
            """)

    @OptionGroup var global: GlobalOptions

    @Option(
        help: "The daemon's root directory (COVEY_ROOT; default: that of the running daemon).", completion: .directory)
    var root: String?

    @Option(help: "The daemon's configuration file (COVEY_CONFIG).", completion: .file())
    var config: String?

    @Flag(help: "Repair the problems that are safe to repair.")
    var fix = false

    @Flag(help: "List leaked resources, which belong to no record. They are kept until purged or recovered.")
    var leaks = false

    @Option(help: "Delete the leaked resource with this id.")
    var purge: String?

    @Option(help: "Turn the leaked data with this id into a stopped VM, a volume, a snapshot, an image or a kernel.")
    var recover: String?

    @Option(
        name: .customLong("as"),
        help: ArgumentHelp("The name for --recover (default: the one it had).", valueName: "name"))
    var newName: String?

    @Option(help: ArgumentHelp("The tenant for --recover (default: the one it had).", valueName: "tenant"))
    var into: String?

    func validate() throws {
        if recover != nil && (!leaks || purge != nil) {
            throw ValidationError("--recover requires --leaks, without --purge")
        }
        if recover == nil && (newName ?? into) != nil { throw ValidationError("--as and --into require --recover") }
        if purge != nil && !leaks { throw ValidationError("--purge requires --leaks") }
        if fix && leaks { throw ValidationError("--fix cannot be used with --leaks") }
    }

    func perform() async throws -> Int32 {
        if leaks { return try await global.connect { try await handleLeaks($0) } }
        let look = DoctorLook(global: global, root: root, config: config)
        let findings = try await look.findings()
        if fix, findings.contains(where: { $0.repair != nil && $0.state != .pass }) {
            try await mend(findings)
            return try report(try await look.findings())
        }
        return try report(findings)
    }

    private func handleLeaks(_ client: CoveyClient) async throws -> Int32 {
        if let purge {
            try await client.system.purgeLeak(purge)
            Standard.output(purge + "\n")
            return 0
        }
        if let recover {
            let recovered = try await client.system.recoverLeak(recover, as: newName, in: into)
            try global.printed.mutated(recovered, name: recovered.name)
            return 0
        }
        let columns: [Column<Leak>] = [
            Column("ID") { $0.id }, Column("KIND") { $0.kind },
            Column("WAS") { $0.origin },
            Column("MODIFIED") { $0.modifiedAt?.inSeconds ?? "-" }, Column("SIZE") { $0.size?.rounded ?? "-" },
            Column("NAME") { $0.name }, Column("REASON") { $0.reason },
        ]
        let leaks = try await client.system.leaks()
        if leaks.isEmpty && global.printed.format == .table {
            Standard.output("no leaked resources\n")
        } else {
            try global.printed.list(leaks, columns) { $0.id }
        }
        return 0
    }

    private func mend(_ findings: [Finding]) async throws {
        guard let actions = CommandLineProgram.offline else { return }
        for finding in findings where finding.state != .pass {
            guard let repair = finding.repair else { continue }
            do {
                try await actions.repair(repair)
                Standard.error("\(repair.done)\n")
            } catch {
                Standard.error(ErrorText.lines(CoveyError.wrapping(error)))
            }
        }
    }

    private func report(_ findings: [Finding]) throws -> Int32 {
        let order: [Finding.State] = [.pass, .warning, .failure]
        let sorted = order.flatMap { state in findings.filter { $0.state == state } }
        if global.printed.format == .table {
            Standard.styledOutput(FindingsText(sorted, inColour: global.hasColour).text)
        } else {
            try global.printed.list(sorted, []) { $0.check }
        }
        return findings.contains { $0.state == .failure } ? ErrorCode.failure.exitCode : 0
    }
}
