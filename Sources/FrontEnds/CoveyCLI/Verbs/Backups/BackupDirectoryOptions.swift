internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import Glibc

/// The host directories that a backup is told about.
struct BackupScopeOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Back up this host directory, which is not by default. Repeatable.", valueName: "path"))
    var include: [String] = []

    @Option(
        help: ArgumentHelp(
            "Leave out this host directory or a part of it, or give up this member that is gone. Repeatable.",
            valueName: "name"))
    var exclude: [String] = []

    var value: BackupScope { BackupScope(include: include.map(\.backupName), exclude: exclude.map(\.backupName)) }
}

/// Where a restore or a drill has the host directories of a backup.
struct RestoreDirectoryOptions: ParsableArguments {
    @Option(
        name: .customLong("dir"),
        help: ArgumentHelp("Use this place for a host directory of the backup. Repeatable.", valueName: "old=new"))
    var directories: [KeyValue] = []

    @Flag(name: .shortAndLong, help: "Accept the places of the other host directories without a question.")
    var yes: Bool = false

    @Option(
        help: ArgumentHelp(
            "Do without the backup's data of this host directory, or without this lacking member. Repeatable.",
            valueName: "name"))
    var exclude: [String] = []

    func value(_ grants: CopyGrantOptions?) -> RestoreOptions {
        var options: RestoreOptions = RestoreOptions()
        options.keeps = Set(grants?.keep ?? [])
        options.egress = grants?.egress
        for pair in directories { options.directories[pair.key.absolutePath] = pair.value.absolutePath }
        options.acceptsDirectories = yes
        options.exclude = exclude.map(\.backupName)
        return options
    }

    /// Runs `body`. If that is refused for directories of the host, it lists those, asks, and runs it again with them.
    func asking(
        _ backups: BackupClient, _ grants: CopyGrantOptions?, _ progress: Progress, replaces: Bool = false,
        _ body: (RestoreOptions) async throws -> Void
    ) async throws {
        var options: RestoreOptions = value(grants)
        do { try await body(options) } catch let error as CoveyError where !backups.unaccepted.isEmpty {
            progress.clear()
            for proposal in backups.unaccepted {
                // Quoted, since whoever controls the store has chosen them.
                let target: String = proposal.target.debugDescription
                let origin: String =
                    proposal.path == proposal.target ? "" : " in place of \(proposal.path.debugDescription)"
                Standard.error("\(proposal.isWritten ? "write and mount" : "mount") \(target)\(origin)\n")
                // To name a place is to replace what it has.
                if replaces, !proposal.isWritten, proposal.path == proposal.target {
                    options.exclude.append(proposal.path)
                } else {
                    options.directories[proposal.path] = options.directories[proposal.path] ?? proposal.target
                }
            }
            guard Standard.isTerminal(STDIN_FILENO) else { throw error }
            try await Confirmation.ask("Use these directories of the host?", declined: "nothing was restored")
            try await body(options)
        }
    }
}

extension String {
    /// A path is made absolute. A plain name is that of a bind volume or a member.
    fileprivate var backupName: String { contains("/") || hasPrefix(".") ? absolutePath : self }
}
