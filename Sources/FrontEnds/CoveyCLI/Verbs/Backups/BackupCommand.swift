internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey backup`.
struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Back up VMs and stacks to S3, SFTP or a directory.",
        discussion: "Example: covey backup ls",
        subcommands: [
            BackupStoreCommand.self, BackupCreateCommand.self, BackupScheduleCommand.self, BackupListCommand.self,
            BackupInspectCommand.self, BackupVerifyCommand.self, BackupRestoreCommand.self, BackupRemoveCommand.self,
        ])
}

/// The store that a verb is limited to.
struct BackupStoreOption: ParsableArguments {
    @Option(help: "The backup store, if there are several.")
    private var store: String?

    /// Empty is the default.
    var name: String { store ?? "" }
}

/// The whole stack that a verb is about, instead of a VM.
struct BackupStackOption: ParsableArguments {
    @Option(name: .customLong("stack"), help: "A stack, a Compose project, or a service that is part of neither.")
    var name: String?

    func validate(or argument: String?, _ what: String = "a VM or service") throws {
        guard (name == nil) != (argument == nil) else { throw ValidationError("specify either \(what), or --stack") }
    }
}

/// `covey backup create`.
private struct BackupCreateCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Back up a VM or a stack, and print the backup's ID.",
        discussion: """
            A running VM is flushed, and keeps running. All disks are from one instant. Each VM of a service gets a \
            backup of its own. With --stack, all VMs are paused for a moment, so that their disks are from one instant too.

            Example: covey backup create db
            Example: covey backup create --stack shop
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @OptionGroup var stack: BackupStackOption

    @Argument(help: "The VM or service.")
    var vm: String?

    func validate() throws { try stack.validate(or: vm) }

    func perform(with client: CoveyClient) async throws -> Int32 {
        guard let vm else {
            let operation = try await client.backups.create(ofStack: stack.name ?? "", in: store.name)
            try await client.warnOfOmissions(inStack: operation.spec.target.name)
            try await finish(operation, in: store.name, with: client)
            return 0
        }
        guard let service = try await client.service(insteadOfMachine: vm) else {
            try await backUp(vm, with: client)
            return 0
        }
        let machines = service.status.replicas.filter { $0.state != .leaving }.map(\.name)
        guard !machines.isEmpty else {
            throw CoveyError(
                .conflict, "service \(vm) has no VM to back up",
                remedy: "start one: covey service update \(vm) --replicas 1")
        }
        return try await forEach(machines) { try await backUp($0, with: client) }
    }

    private func backUp(_ machine: String, with client: CoveyClient) async throws {
        let operation = try await client.backups.create(of: machine, in: store.name)
        if let id = operation.spec.backup?.machine { warnOfOmissions(try await client.machines.get("\(id)")) }
        try await finish(operation, in: operation.spec.backup?.store ?? "", with: client)
    }

    private func finish(_ operation: Operation, in store: String, with client: CoveyClient) async throws {
        try await client.finishShowing(operation, quiet: global.quiet)
        let id = operation.spec.targetID
        guard [.json, .yaml].contains(global.printed.format) else { return Standard.output(id + "\n") }
        try global.printed.mutated(try await client.backups.get(id, in: store), name: id)
    }
}

/// `covey backup schedule`.
private struct BackupScheduleCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "schedule", abstract: "Schedule periodic backups of a VM, of each VM of a service, or of a stack.",
        discussion: """
            The first backup begins immediately, and a stopped VM is backed up once. Only scheduled backups count toward \
            --keep and are deleted by it. The next VM that writes to the same volumes continues the schedule.

            Example: covey backup schedule db --every 1h --keep 48
            Example: covey backup schedule --stack shop --every 1h --keep 48
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @Option(help: "Interval between backups, such as 1h.")
    var every: DurationArgument?

    @Option(help: "Number of scheduled backups to keep, 1 to 1000.")
    var keep: Int?

    @Flag(help: "Remove the schedule and keep existing backups.")
    var off = false

    @OptionGroup var stack: BackupStackOption

    @Argument(help: "The VM or service.")
    var vm: String?

    func validate() throws {
        try stack.validate(or: vm)
        // A default count would delete backups when only the interval was to change.
        guard off ? every == nil && keep == nil : every != nil && keep != nil else {
            throw ValidationError("specify either --every and --keep, or --off")
        }
    }

    func perform(with client: CoveyClient) async throws {
        guard let vm else {
            let summary = try await client.backups.schedule(
                stack: stack.name ?? "", in: store.name, every: every?.duration, keep: keep ?? 0)
            if !off { try await client.warnOfOmissions(inStack: summary.name) }
            return try global.printed.mutated(summary, name: summary.name)
        }
        if try await client.service(insteadOfMachine: vm) != nil {
            let service = try await client.backups.schedule(
                service: vm, in: store.name, every: every?.duration, keep: keep ?? 0)
            if !off { warnOfOmissions(service.template) }
            return try global.printed.mutated(service, name: service.metadata.name)
        }
        let machine = try await client.backups.schedule(vm, in: store.name, every: every?.duration, keep: keep ?? 0)
        if !off { warnOfOmissions(machine) }
        try global.printed.mutated(machine, name: machine.metadata.name)
    }
}

/// `covey backup ls`.
private struct BackupListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List complete backups, the oldest first.",
        discussion: """
            SIZE is the data without holes, before compression and deduplication. A stack's backup is listed as \
            stack/NAME. The backup of each of its VMs is listed only under the name of that VM or service.

            Example: covey backup ls db
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @OptionGroup var stack: BackupStackOption

    @Argument(help: "List only the backups of this VM or service, which need not exist any more.")
    var vm: String?

    func validate() throws { if vm != nil { try stack.validate(or: vm) } }

    func perform(with client: CoveyClient) async throws -> Int32 {
        let (backups, errors) = try await client.backups.list(of: vm ?? "", stack: stack.name ?? "", in: store.name)
        let columns: [Column<Backup>] = [
            Column("ID") { $0.id.description },
            Column("VM") { $0.isOfWholeStack ? "stack/\($0.stack?.name ?? "")" : $0.vm },
            Column("TAKEN") { $0.takenAt.inSeconds },
            Column("SIZE") { $0.size.rounded },
            Column("STORE") { $0.store },
            Column("KIND") { $0.stack?.role == .machine ? "stack" : $0.scheduled ? "scheduled" : "manual" },
        ]
        try global.printed.list(backups, columns) { $0.id.description }
        for error in errors { Standard.error(ErrorText.lines(error)) }
        return errors.first?.code.exitCode ?? 0
    }
}

/// `covey backup inspect`.
private struct BackupInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show what a backup contains.",
        discussion: "Example: covey backup inspect 5f0c9a1e")

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @Argument(help: "The backup's ID, or its first or last characters.")
    var id: String

    func perform(with client: CoveyClient) async throws {
        let backup = try await client.backups.get(id, in: store.name)
        try global.printed.object(backup, name: backup.id.description)
    }
}

/// `covey backup rm`.
private struct BackupRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete backups from their store.",
        discussion: "Example: covey backup rm 5f0c9a1e",
        aliases: ["delete"])

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @Argument(help: "The backups' IDs.")
    var ids: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(ids) { id in
            let backup = try await client.backups.delete(id, in: store.name)
            try global.printed.mutated(backup, name: backup.id.description)
        }
    }
}

extension CoveyClient {
    /// A caller who may not read the members gets no warning.
    fileprivate func warnOfOmissions(inStack name: String) async throws {
        do {
            guard let stack = try await stacks.list().first(where: { $0.name == name }) else { return }
            let members =
                try await machines.list().filter { stack.machines.contains($0.metadata.name) }
                + services.list().filter { stack.services.contains($0.metadata.name) }.map(\.template)
            for member in members {
                for part in member.spec.omittedFromBackups {
                    Standard.error("warning: a backup does not have \(part) of \(member.metadata.name)\n")
                }
            }
        } catch let error as CoveyError where error.code == .denied {}
    }

    /// The service with a name, unless a VM has it. For a caller who may not read them, the daemon decides.
    fileprivate func service(insteadOfMachine name: String) async throws -> ReplicatedService? {
        do {
            guard let service = try await ifFound({ try await services.get(name) }) else { return nil }
            let machine = try await ifFound { try await machines.get(name) }
            return machine?.metadata.name == name ? nil : service
        } catch let error as CoveyError where [.denied, .unsupported, .invalid].contains(error.code) { return nil }
    }
}

private func warnOfOmissions(_ machine: VirtualMachine) {
    for part in machine.spec.omittedFromBackups { Standard.error("warning: a backup does not have \(part)\n") }
}
