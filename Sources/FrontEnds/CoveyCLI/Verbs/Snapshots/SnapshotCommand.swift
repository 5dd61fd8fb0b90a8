internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import Glibc

/// `covey snapshot`.
struct SnapshotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "snapshot", abstract: "Manage VM snapshots.",
        discussion: "Example: covey snapshot ls",
        subcommands: [
            SnapshotListCommand.self, SnapshotCreateCommand.self, SnapshotRestoreCommand.self,
            SnapshotInspectCommand.self, SnapshotScheduleCommand.self, SnapshotRemoveCommand.self,
            SnapshotExportCommand.self, SnapshotImportCommand.self,
        ])
}

/// `covey snapshot ls`.
private struct SnapshotListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List snapshots.", discussion: "Example: covey snapshot ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let snapshots = try await client.snapshots.list()
        let names = Dictionary(snapshots.map { ($0.metadata.id, $0.metadata.name) }) { first, _ in first }
        var columns: [Column<Snapshot>] = [
            Column("NAME") { $0.metadata.name },
            Column("VM") { $0.spec.machine.name },
            Column("STATE") { $0.spec.deleting ? "deleting" : $0.status.state.rawValue },
            Column("MEMORY") { $0.status.memory?.rounded ?? "-" },
            Column("DISK") { $0.status.disk?.rounded ?? "-" },
            Column("PARENT") { $0.spec.parent.flatMap { names[$0] } ?? "-" },
            Column("TAKEN") { $0.status.takenAt?.inSeconds ?? "-" },
        ]
        if snapshots.contains(where: { !$0.status.volumes.isEmpty }) {
            columns.append(
                Column("VOLUMES") { snapshot in
                    let volumes = snapshot.status.volumes.map { "\($0.name):\($0.allocated.rounded)" }
                    return volumes.isEmpty ? "-" : volumes.joined(separator: ",")
                })
        }
        try global.printed.list(snapshots, columns) { $0.metadata.name }
    }
}

/// `covey snapshot create`.
private struct SnapshotCreateCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Take a snapshot of a VM.",
        discussion: """
            A snapshot has the VM's root disk, its writable volumes and, unless it is stopped, its memory. A running \
            VM is paused while they are captured. Without reflinks, that pause grows with the data in the volumes.

            Example: covey snapshot create web before-upgrade
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: [.long, .customShort("l")], help: "Set a label, as KEY=VALUE. Repeatable.")
    var label: [KeyValue] = []

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The VM.")
    var vm: String

    @Argument(help: "Snapshot name (default: the VM's name and a number).")
    var name: String?

    func perform(with client: CoveyClient) async throws -> Int32 {
        let (asked, left) = try await client.snapshots.create(of: vm, as: name, labels: label.map)
        try await client.finishShowing(asked.operation, quiet: global.quiet, limit: timeout?.duration)
        let snapshot = try await client.snapshots.get(asked.subject.metadata.id.description)
        try global.printed.mutated(snapshot, name: snapshot.metadata.name)
        guard !global.quiet else { return 0 }
        for sentence in left { Standard.error("covey: not copied: \(sentence)\n") }
        if let time = snapshot.status.stoodStillMilliseconds {
            Standard.error("covey: \(snapshot.spec.machine.name) was paused for \(time) ms\n")
        }
        return 0
    }
}

/// `covey snapshot restore`.
struct SnapshotRestoreCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restore a VM from a snapshot.",
        discussion: """
            With --as, creates a new VM with its own name, addresses and keys. Otherwise reverts the original VM, \
            which must be stopped and loses all changes made since the snapshot.

            If the snapshot has volumes, a new VM gets its own copies. A revert overwrites them, and asks first.

            Example: covey snapshot restore before-upgrade --as web-2
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Restore into a new VM with this name.")
    var `as`: String?

    @OptionGroup var place: SnapshotNodeOption

    @Flag(help: "Boot from the snapshot's disk without restoring memory.")
    var cold = false

    @Flag(name: .shortAndLong, help: "Overwrite the snapshot's volumes without asking for confirmation.")
    var force = false

    @Flag(help: "Revert also if the trash cannot keep the disks that are overwritten.")
    var discard = false

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The snapshot.")
    var snapshot: String

    func validate() throws {
        if place.node != nil, self.as == nil { throw ValidationError("--node requires --as") }
    }

    func perform(with client: CoveyClient) async throws {
        let snapshot = try await place.resolve(snapshot, client, quiet: global.quiet)
        let asked =
            self.as == nil
            ? try await revert(client) : try await client.snapshots.restore(snapshot, as: self.as, cold: cold)
        try await client.finishShowing(asked.operation, quiet: global.quiet, limit: timeout?.duration)
        let machine = try await client.machines.get(asked.subject.metadata.id.description)
        try global.printed.mutated(machine, name: machine.metadata.name)
    }

    /// Without a terminal or `--force`, the daemon refuses to overwrite volumes, and names them.
    private func revert(_ client: CoveyClient) async throws -> Mutation<VirtualMachine> {
        let found: Snapshot
        do { found = try await client.snapshots.get(snapshot) } catch let error as CoveyError
            where error.code == .denied
        {
            // A revert does not need the permission to read snapshots.
            return try await client.snapshots.restore(snapshot, cold: cold, overwritesVolumes: force, discards: discard)
        }
        let hasVolumes = !found.status.volumes.isEmpty
        let asks = hasVolumes && !force && Standard.isTerminal(STDIN_FILENO)
        if asks {
            try await Confirmation.ask(
                "This overwrites \(found.overwrittenDisks). Revert?", declined: "nothing was reverted")
        }
        let asked = try await client.snapshots.restore(
            "\(found.metadata.id)", cold: cold, overwritesVolumes: force || asks, discards: discard)
        if !asks, !global.quiet, hasVolumes || Standard.isTerminal(STDERR_FILENO) {
            Standard.error("covey: overwriting \(found.overwrittenDisks)\n")
        }
        return asked
    }
}

/// `covey snapshot inspect`.
private struct SnapshotInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of a snapshot.",
        discussion: "Example: covey snapshot inspect before-upgrade")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The snapshot.")
    var snapshot: String

    func perform(with client: CoveyClient) async throws {
        let snapshot = try await client.snapshots.get(snapshot)
        try global.printed.object(snapshot, name: snapshot.metadata.name)
    }
}

/// `covey snapshot schedule`.
private struct SnapshotScheduleCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "schedule", abstract: "Schedule periodic snapshots of a running VM.",
        discussion: """
            The first snapshot is taken immediately. Snapshots are named automatically, and only the newest are kept.

            Example: covey snapshot schedule web --every 6h --keep 4
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Interval between snapshots, such as 6h.")
    var every: DurationArgument?

    @Option(help: "Number of snapshots to keep, 1 to 100.")
    var keep = 7

    @Flag(help: "Remove the schedule and keep existing snapshots.")
    var off = false

    @Argument(help: "The VM.")
    var vm: String

    func validate() throws {
        if off == (every != nil) { throw ValidationError("specify either --every or --off") }
    }

    func perform(with client: CoveyClient) async throws {
        let schedule = try every.map { try SnapshotSchedule(every: $0.duration, keep: keep) }
        let machine = try await client.snapshots.schedule(of: vm, schedule)
        try global.printed.mutated(machine, name: machine.metadata.name)
    }
}

/// `covey snapshot rm`.
private struct SnapshotRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Move snapshots to the trash. VMs restored from them are not affected.",
        discussion: "Example: covey snapshot rm before-upgrade", aliases: ["delete"])

    @OptionGroup var global: GlobalOptions
    @OptionGroup var purge: PurgeOption

    @Argument(help: "The snapshots.")
    var snapshots: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(snapshots) { name in
            let asked = try await client.snapshots.delete(name, purge.disposal)
            try await global.finish(deletion: asked.operation, with: client)
            try global.printed.mutated(asked.subject, name: name)
        }
    }
}
