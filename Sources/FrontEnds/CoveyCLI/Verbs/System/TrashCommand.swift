internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey trash`.
struct TrashCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "trash", abstract: "List, restore and delete data that Covey has replaced or quarantined.",
        discussion: "Example: covey trash ls",
        subcommands: [TrashListCommand.self, TrashRestoreCommand.self, TrashPurgeCommand.self])
}

/// The nodes whose trash a verb looks at.
private struct TrashScope: ParsableArguments {
    @Option(help: "Only this node (default: all).")
    var node: String?

    /// Also returns why some nodes could not be asked.
    func list(_ client: CoveyClient) async throws -> (entries: [Leak], errors: [CoveyError]) {
        if let node { return (try await client.system.trash(on: node), []) }
        var entries: [Leak] = []
        var errors: [CoveyError] = []
        for member in try await client.nodes.list() {
            do { entries += try await client.system.trash(on: member.metadata.name) } catch let error as CoveyError
                where error.code == .unavailable || error.code == .unsupported
            { errors.append(error) }
        }
        return (entries, errors)
    }

    /// The node that has an entry.
    func holder(of id: String, _ client: CoveyClient) async throws -> String {
        if let node { return node }
        let (entries, errors) = try await list(client)
        let nodes = entries.filter { $0.id == id }.compactMap(\.node)
        guard let first = nodes.first else {
            throw errors.first ?? CoveyError.notFound("trash entry", id, remedy: "list them: covey trash ls")
        }
        guard nodes.count == 1 else {
            throw CoveyError(
                .conflict, "\(id) is on the nodes \(nodes.joined(separator: ", "))", remedy: "choose one with --node")
        }
        return first
    }
}

/// `covey trash ls`.
private struct TrashListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List superseded and quarantined data.",
        discussion: """
            Superseded data is deleted at EXPIRES, or earlier if space is short. Quarantined data stays until it is purged.

            Example: covey trash ls
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions
    @OptionGroup var scope: TrashScope

    func perform(with client: CoveyClient) async throws -> Int32 {
        let (entries, errors) = try await scope.list(client)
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
            It creates a new resource on the entry's node, and changes no existing one.

            Example: covey trash restore "$id" --as data-before
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var scope: TrashScope

    @Option(name: .customLong("as"), help: ArgumentHelp("Its name (default: the one it had).", valueName: "name"))
    var newName: String?

    @Option(help: ArgumentHelp("Its tenant (default: the one it had).", valueName: "tenant"))
    var into: String?

    @Argument(help: "The entry's ID.")
    var id: String

    func perform(with client: CoveyClient) async throws {
        let restored = try await client.system.recoverLeak(
            id, as: newName, in: into, on: try await scope.holder(of: id, client))
        try global.printed.mutated(restored, name: restored.name)
    }
}

/// `covey trash purge`.
private struct TrashPurgeCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "purge", abstract: "Delete entries for good.",
        discussion: "Example: covey trash purge --superseded")

    @OptionGroup var global: GlobalOptions
    @OptionGroup var scope: TrashScope

    @Flag(help: "Delete all entries that would expire. Quarantined data has to be named.")
    var superseded = false

    @Argument(help: "The entries' IDs.")
    var ids: [String] = []

    func validate() throws {
        guard superseded == ids.isEmpty else { throw ValidationError("specify either IDs or --superseded") }
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        guard superseded else {
            return try await forEach(ids) { id in
                try await client.system.purgeLeak(id, on: try await scope.holder(of: id, client))
                Standard.output(id + "\n")
            }
        }
        let (entries, errors) = try await scope.list(client)
        for entry in entries where entry.expiresAt != nil {
            // It may have expired meanwhile.
            _ = try await ifFound { try await client.system.purgeLeak(entry.id, on: entry.node ?? "") }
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
