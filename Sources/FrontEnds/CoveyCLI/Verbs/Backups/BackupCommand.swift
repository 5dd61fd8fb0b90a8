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
            backup of its own. With --stack, all VMs are paused for a moment, so that their disks are from one instant too. \
            Writable host directories are included. A backup that lacks something is kept, and the command fails.

            Example: covey backup create db
            Example: covey backup create --stack shop
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var store: BackupStoreOption

    @OptionGroup var scope: BackupScopeOptions
    @OptionGroup var stack: BackupStackOption

    @Argument(help: "The VM or service.")
    var vm: String?

    func validate() throws { try stack.validate(or: vm) }

    func perform(with client: CoveyClient) async throws -> Int32 {
        guard let vm else {
            let operation = try await client.backups.create(
                ofStack: stack.name ?? "", in: store.name, scope: scope.value)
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
        let operation = try await client.backups.create(of: machine, in: store.name, scope: scope.value)
        try await finish(operation, in: operation.spec.backup?.store ?? "", with: client)
    }

    private func finish(_ operation: Operation, in store: String, with client: CoveyClient) async throws {
        try await client.finishShowing(operation, quiet: global.quiet)
        let id = operation.spec.targetID
        guard [.json, .yaml].contains(global.printed.format) else { return Standard.output(id + "\n") }
        try global.printed.mutated(try await client.backups.get(id, in: store), name: id)
    }
}

/// `covey backup ls`.
private struct BackupListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List backups, the oldest first.",
        discussion: """
            SIZE is the data without holes, before compression and deduplication. A stack's backup is listed as \
            stack/NAME. The backup of each of its VMs is listed only under the name of that VM or service. NOTE says what a backup \
            lacks, and what it is the last to hold, for which no schedule deletes it.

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
        var columns: [Column<Backup>] = [
            Column("ID") { $0.id.description },
            Column("VM") { $0.isOfWholeStack ? "stack/\($0.stack?.name ?? "")" : $0.vm },
            Column("TAKEN") { $0.takenAt.inSeconds },
            Column("SIZE") { $0.size.rounded },
            Column("STORE") { $0.store },
            Column("KIND") { $0.stack?.role == .machine ? "stack" : $0.scheduled ? "scheduled" : "manual" },
        ]
        let hasSeries: Bool = Dictionary(grouping: backups.filter(\.isOfWholeStack), by: \.stack?.name).values.contains
        {
            Set($0.map(\.stack?.series)).count > 1
        }
        if hasSeries { columns.append(Column("SERIES") { $0.stack?.series.tail(8) ?? "-" }) }
        if backups.contains(where: { !$0.lacks.isEmpty || !$0.heldFor.isEmpty }) {
            columns.append(
                Column("NOTE") { backup in
                    let notes: [String] = [("incomplete: lacks", backup.lacks), ("held: last with", backup.heldFor)]
                        .filter { !$0.1.isEmpty }.map { "\($0.0) \($0.1.map(\.description).joined(separator: ", "))" }
                    return notes.isEmpty ? "-" : notes.joined(separator: "; ")
                })
        }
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
    /// The service with a name, unless a VM has it. For a caller who may not read them, the daemon decides.
    func service(insteadOfMachine name: String) async throws -> ReplicatedService? {
        do {
            guard let service = try await ifFound({ try await services.get(name) }) else { return nil }
            let machine = try await ifFound { try await machines.get(name) }
            return machine?.metadata.name == name ? nil : service
        } catch let error as CoveyError where [.denied, .unsupported, .invalid].contains(error.code) { return nil }
    }
}
