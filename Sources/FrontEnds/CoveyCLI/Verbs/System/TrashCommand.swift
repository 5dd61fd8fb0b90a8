internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey trash`.
struct TrashCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "trash", abstract: "List, restore and delete removed, replaced or quarantined data.",
        discussion: "Example: covey trash ls",
        subcommands: [TrashListCommand.self, TrashRestoreCommand.self, TrashPurgeCommand.self])
}

/// The nodes whose trash a verb looks at.
private struct TrashScope: ParsableArguments {
    @Option(name: .customLong("node"), help: "Only this node (default: all).")
    var name: String?

    var node: String { name ?? "" }
}

/// `covey trash ls`.
private struct TrashListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List removed, replaced and quarantined data.",
        discussion: """
            An entry is deleted at EXPIRES, or earlier if space is short. Quarantined data stays until it is purged.

            Example: covey trash ls
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions
    @OptionGroup var scope: TrashScope

    func perform(with client: CoveyClient) async throws -> Int32 {
        let (entries, errors) = try await client.trash.list(on: scope.node)
        let columns: [Column<Leak>] = [
            Column("ID") { $0.id }, Column("NODE") { $0.node ?? "-" }, Column("WAS") { $0.origin },
            Column("SIZE") { $0.size?.rounded ?? "-" }, Column("EXPIRES") { $0.expiresAt?.inSeconds ?? "never" },
            Column("REASON") { $0.reason },
        ]
        try global.printed.list(entries, columns) { $0.id }
        for error in errors { Standard.error(ErrorText.lines(error)) }
        return errors.first?.code.exitCode ?? 0
    }
}

/// `covey trash restore`.
private struct TrashRestoreCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Turn an entry into a stopped VM, a volume, a snapshot, an image or a kernel.",
        discussion: """
            It creates a new resource on the entry's node, with the labels that it had.

            Example: covey trash restore pgdata
            Example: covey trash restore --stack shop
            Example: covey trash restore "$id" --as data-before
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var scope: TrashScope

    @Option(name: .customLong("as"), help: ArgumentHelp("Its name (default: the one it had).", valueName: "name"))
    var newName: String?

    @Option(help: ArgumentHelp("Its tenant (default: the one it had).", valueName: "tenant"))
    var into: String?

    @Flag(help: "Put a volume in the place of the one that has its name, which goes to the trash.")
    var replace = false

    @Flag(help: "With --replace: also if the trash cannot keep the present volume.")
    var discard = false

    @Option(help: "Restore the volumes of this stack or Compose project, each from its newest entry.")
    var stack: String?

    @Argument(help: "The entry's ID, or the name of what it was for its newest entry.")
    var id: String?

    func validate() throws {
        guard (id == nil) != (stack == nil) else { throw ValidationError("specify either an entry or --stack") }
        if stack != nil, newName != nil || into != nil {
            throw ValidationError("a stack returns under its own names; use --as and --into with one entry at a time")
        }
        // If a later volume were refused, the discarded ones could not take their places again.
        if let stack, discard {
            throw ValidationError(
                "--discard does not apply to --stack; first delete the present volumes: "
                    + "covey stack rm \(stack) --volumes --purge")
        }
        if discard, !replace { throw ValidationError("--discard needs --replace") }
    }

    func perform(with client: CoveyClient) async throws {
        if let id { return try show(await restore(id, on: scope.node, client)) }
        var done: [Restored] = []
        for entry in try await volumes(of: stack ?? "", client) {
            do { done.append(try await restore(entry.id, on: entry.node ?? "", client)) } catch let error as CoveyError
            {
                for restored in done { try await undo(restored, client) }
                throw error
            }
        }
        try done.forEach(show)
    }

    private typealias Restored = (resource: ResourceReference, notes: [String])

    private func restore(_ id: String, on node: String, _ client: CoveyClient) async throws -> Restored {
        let (resource, notes) = try await client.trash.restore(
            id, as: newName, in: into, on: node, replacing: replace ? Disposal(purge: false, discard: discard) : nil)
        return (resource, notes)
    }

    private func show(_ restored: Restored) throws {
        global.show(notes: restored.notes)
        try global.printed.mutated(restored.resource, name: restored.resource.name)
    }

    /// Returns a volume to the trash, since a stack comes back wholly or not at all. One that cannot is printed.
    private func undo(_ restored: Restored, _ client: CoveyClient) async throws {
        let name = restored.resource.name
        do {
            if restored.notes.isEmpty {
                // The removal of an anonymous volume would be for good.
                let volume: Volume = try await client.volumes.get(name)
                guard volume.leavesTrash(because: .requested) else { return try show(restored) }
                try await client.operations.complete(client.volumes.delete(name))
            } else {
                _ = try await client.trash.restore(name, as: nil, in: nil, on: "", replacing: .keep)
            }
        } catch let error as CoveyError {
            Standard.error(ErrorText.lines(error.with(context: "volume \(name) stays restored")))
        }
    }

    /// Refuses before the first restore if a volume cannot give up its name.
    private func volumes(of stack: String, _ client: CoveyClient) async throws -> [Leak] {
        let (entries, errors) = try await client.trash.list(on: scope.node)
        if let error = errors.first { throw error }
        let own = entries.filter {
            $0.kind == "volume" && $0.stack == stack && $0.tenant == client.tenant && !$0.redundant
        }
        let newest = Dictionary(own.map { ($0.formerName ?? $0.id, $0) }) { $0.precedes($1) ? $1 : $0 }
        guard !newest.isEmpty else {
            throw CoveyError(.notFound, "the trash has no volume of stack \(stack)", remedy: "see covey trash ls")
        }
        for volume in try await client.volumes.list() where newest[volume.metadata.name] != nil {
            try await checkReplaceable(volume, client)
        }
        return newest.sorted { $0.key < $1.key }.map(\.value)
    }

    private func checkReplaceable(_ volume: Volume, _ client: CoveyClient) async throws {
        let name = volume.metadata.name
        guard replace else {
            throw CoveyError(
                .conflict, "volume \(name) already exists", remedy: "add --replace, which moves it to the trash")
        }
        guard !volume.spec.protected else {
            throw CoveyError(
                .conflict, "volume \(name) is protected against deletion",
                remedy: "remove the protection first: covey volume protect --off \(name)")
        }
        for user in volume.spec.attachments where try await client.machines.get("\(user.machine)").spec.service == nil {
            throw CoveyError(
                .conflict, "volume \(name) is attached to vm \(user.name)",
                remedy: "remove the stack without its volumes first: covey stack rm \(stack ?? "NAME")")
        }
    }
}

/// `covey trash purge`.
private struct TrashPurgeCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "purge", abstract: "Delete entries for good.",
        discussion: "Example: covey trash purge --superseded")

    @OptionGroup var global: GlobalOptions
    @OptionGroup var scope: TrashScope

    @Flag(help: "Delete the tenant's entries that would expire, and all copies that live on elsewhere.")
    var superseded = false

    @Argument(help: "The entries' IDs.")
    var ids: [String] = []

    func validate() throws {
        guard superseded == ids.isEmpty else { throw ValidationError("specify either IDs or --superseded") }
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        guard superseded else {
            return try await forEach(ids) { id in
                try await client.trash.purge(id, on: scope.node)
                Standard.output(id + "\n")
            }
        }
        let (entries, errors) = try await client.trash.list(on: scope.node)
        for entry in entries where entry.expiresAt != nil && (entry.redundant || entry.tenant == client.tenant) {
            // It may have expired meanwhile.
            _ = try await ifFound { try await client.trash.purge(entry.id, on: entry.node ?? "") }
            Standard.output(entry.id + "\n")
        }
        for error in errors { Standard.error(ErrorText.lines(error)) }
        return errors.first?.code.exitCode ?? 0
    }
}

extension Leak {
    /// What it belonged to, for a table.
    var origin: String {
        let owner = tenant.flatMap { $0 == "\(Tenant.standard)" ? nil : " (\($0))" }
        return resource.map { $0 + (owner ?? "") } ?? "-"
    }
}
