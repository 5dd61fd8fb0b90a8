internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey backup schedule`.
struct BackupScheduleCommand: ClientVerb {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "schedule", abstract: "Schedule periodic backups of a VM, of each VM of a service, or of a stack.",
        discussion: """
            The first backup begins immediately, and a stopped VM without host directories is backed up once. Only scheduled backups are counted and \
            deleted, and never the last one of a volume, a directory or a member. What you omit stays as the schedule has \
            it. The next VM that writes to the same volumes continues the schedule.

            Example: covey backup schedule db --every 1h --keep 48
            Example: covey backup schedule --stack shop --every 1h --keep 24 --keep-daily 7 --keep-weekly 8
            Example: covey backup schedule --stack shop --verify-every 7d --in db -- pg_isready
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @Option(help: "Interval between backups, such as 1h.")
    var every: DurationArgument?

    @Option(help: "Number of the newest scheduled backups to keep, 1 to 1000.")
    var keep: Int?

    @Option(help: "Also keep one backup of each of this many days, 0 to 1000.")
    var keepDaily: Int?

    @Option(help: "Also keep one backup of each of this many weeks, 0 to 1000.")
    var keepWeekly: Int?

    @OptionGroup var scope: BackupScopeOptions

    @Option(help: "For a stack: interval between drills of its newest backup, such as 7d, or none.")
    var verifyEvery: TimeOrNone?

    @Flag(help: "Remove the schedule and keep existing backups.")
    var off: Bool = false

    @OptionGroup var stack: BackupStackOption

    @Argument(help: "The VM or service.")
    var vm: String?

    @OptionGroup var drill: DrillCheckOptions

    private var change: BackupScheduleChange {
        var change: BackupScheduleChange = BackupScheduleChange(
            store: store.name, every: every?.duration, keep: keep ?? 0)
        change.keepDaily = keepDaily
        change.keepWeekly = keepWeekly
        change.scope = scope.value
        change.verifyEvery = verifyEvery.map { $0.duration ?? .zero }
        change.check = drill.value
        return change
    }

    func validate() throws {
        try stack.validate(or: vm)
        // A default count would delete backups when only the interval was to change.
        guard (every == nil) == (keep == nil), off == change.removes else {
            throw ValidationError("specify either --every and --keep, or --off")
        }
        guard drill.value == nil || verifyEvery?.duration != nil else {
            throw ValidationError("a command needs --verify-every")
        }
    }

    func perform(with client: CoveyClient) async throws {
        guard let vm else {
            let summary: StackSummary = try await client.backups.schedule(stack: stack.name ?? "", change)
            return try global.printed.mutated(summary, name: summary.name)
        }
        if try await client.service(insteadOfMachine: vm) != nil {
            let service: ReplicatedService = try await client.backups.schedule(service: vm, change)
            return try global.printed.mutated(service, name: service.metadata.name)
        }
        let machine: VirtualMachine = try await client.backups.schedule(vm, change)
        try global.printed.mutated(machine, name: machine.metadata.name)
    }
}
