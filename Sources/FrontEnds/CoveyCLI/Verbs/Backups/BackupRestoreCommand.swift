internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import FoundationEssentials

/// `covey backup restore`.
struct BackupRestoreCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Create a VM, a stack or volumes from a backup.",
        discussion: """
            It needs no image or kernel on this host, and starts what it creates. It first lists all that is missing, and \
            asks before it uses a directory of the host. Without --replace it overwrites and deletes nothing. A stack's \
            restore continues if you repeat it after a failure. Under another name, the result is confined like a fork.

            Example: covey backup restore --stack shop
            Example: covey backup restore --stack shop --as trial --dir ./pgdata=./pgdata-trial
            Example: covey backup restore --stack shop --replace --at 3h
            Example: covey backup restore 5f0c9a1e --service db
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption
    @OptionGroup var stack: BackupStackOption

    @Option(
        name: .customLong("as"), help: "The name of a copy of the VM or stack. Default: the name that it had.")
    var name: String?

    @OptionGroup var grants: CopyGrantOptions
    @OptionGroup var directories: RestoreDirectoryOptions

    @Option(help: "The node that gets the data. Default: the one that is called.")
    var node: String?

    @Flag(help: "Start nothing. To start a stack later, repeat the command without this.")
    var noStart = false

    @Option(help: "With --stack: take the newest backup up to a time or an age, such as 2026-01-02T15:04:05Z or 2h.")
    var at: SinceArgument?

    @Flag(help: "For a stack: leave the VMs, services and volumes that exist, and restore only the rest.")
    var keepExisting = false

    @Flag(name: .customLong("dry-run"), help: "For a stack: check the restore, and print what would differ.")
    var dryRun = false

    @Flag(help: "Restore only the volumes of a VM's backup.")
    var volumesOnly = false

    @Flag(help: "Replace the stack, or with --volumes-only the volumes of the same names. They go to the trash.")
    var replace = false

    @Option(help: "Restore only the volumes, into a replica of this service. Its present ones go to the trash.")
    var service: String?

    @Flag(help: "With --replace or --service: replace data also if the trash cannot keep it.")
    var discard = false

    @Option(help: "With --service: the replica's number. Default: that of the VM in the backup, or else 1.")
    var slot: Int?

    @Argument(help: "The backup's ID, or its first or last characters.")
    var id: String?

    private var isOfVolumes: Bool { volumesOnly || service != nil }

    func validate() throws {
        try stack.validate(or: id, "a backup's ID")
        let rules: [(isBroken: Bool, message: String)] = [
            (at != nil && stack.name == nil, "--at needs --stack"),
            (replace && service != nil && !volumesOnly, "--service replaces volumes without --replace"),
            (
                isOfVolumes && directories.value(grants) != RestoreOptions(),
                "--keep, --egress, --dir, --yes and --exclude do not apply to volumes"
            ),
            (discard && !replace && service == nil, "--discard needs --replace or --service"),
            (slot != nil && service == nil, "--slot needs --service"),
            (slot ?? 1 < 1, "--slot counts from 1"),
            (
                isOfVolumes && id == nil,
                "--volumes-only and --service need the ID of a VM's backup: see covey backup ls VM"
            ),
            (
                isOfVolumes && (name != nil || noStart || keepExisting || dryRun),
                "--as, --no-start, --keep-existing and --dry-run do not apply to volumes"
            ),
        ]
        if let rule = rules.first(where: \.isBroken) { throw ValidationError(rule.message) }
    }

    func perform(with client: CoveyClient) async throws {
        let progress = Progress(quiet: global.quiet)
        defer { progress.clear() }
        if let id, isOfVolumes { return try await restoreVolumes(id, client, progress) }
        let backups: BackupClient = client.backups
        try await directories.asking(backups, grants, progress, replaces: replace) { options in
            guard let id, !keepExisting, !dryRun, !replace else {
                return try await restoreStack(backups, options, progress)
            }
            do { try await restoreMachine(id, client, backups, options, progress) } catch let error as CoveyError
                where error.code == .invalid && error.resource?.kind == "stack"
            {
                try await restoreStack(backups, options, progress)
            }
        }
    }

    private func restoreMachine(
        _ id: String, _ client: CoveyClient, _ backups: BackupClient, _ options: RestoreOptions, _ progress: Progress
    ) async throws {
        let restored = try await backups.restore(
            id, in: store.name, as: name ?? "", on: node ?? "", starts: !noStart, options
        ) {
            progress.show($0)
        }
        progress.clear()
        Self.show(restored.notes)
        var machine = restored.machine
        do { try await client.finishShowing(restored.start, quiet: global.quiet) } catch let error as CoveyError {
            throw error.with(context: "vm \(machine.metadata.name) is restored, but did not start")
        }
        machine = try await ifFound { [id = machine.metadata.id] in try await client.machines.get("\(id)") } ?? machine
        try global.printed.mutated(machine, name: machine.metadata.name)
    }

    private func restoreStack(_ backups: BackupClient, _ wanted: RestoreOptions, _ progress: Progress) async throws {
        var options = StackRestoreOptions()
        options.stack = stack.name ?? ""
        options.backup = id ?? ""
        options.at = at?.start(now: Timestamp(milliseconds: Int64(Date().timeIntervalSince1970 * 1000)))
        options.store = store.name
        options.newName = name ?? ""
        options.node = node ?? ""
        options.starts = !noStart
        options.keepsExisting = keepExisting
        options.dryRun = dryRun
        options.replaces = replace
        options.discards = discard
        options.restore = wanted
        let restored = try await backups.restoreStack(options, notes: Self.show) { progress.show($0) }
        progress.clear()
        try global.printed.mutated(restored, name: restored.name)
    }

    private func restoreVolumes(_ id: String, _ client: CoveyClient, _ progress: Progress) async throws {
        let restored = try await client.backups.restoreVolumes(
            id, in: store.name, on: node ?? "", replace: replace, discard: discard, service: service ?? "",
            slot: slot ?? 0
        ) { progress.show($0) }
        progress.clear()
        Self.show(restored.notes)
        for volume in restored.volumes { try global.printed.mutated(volume, name: volume.metadata.name) }
    }

    @Sendable private static func show(_ notes: [String]) { for note in notes { Standard.error("note: \(note)\n") } }
}
