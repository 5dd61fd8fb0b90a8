internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey image tag`.
struct ImageTagCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "tag", abstract: "Add another name to an image.",
        discussion: """
            Both names share the content, which is kept until the last name is removed.

            Example: covey image tag docker.io/library/alpine base
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Take the name from the image that has it, which becomes untagged.") var force =
        false

    @Argument(help: "The image.")
    var image: String

    @Argument(help: "The new name.")
    var name: String

    func perform(with client: CoveyClient) async throws {
        if force {
            return try global.printed.mutated(
                try await client.images.assign(name, to: client.images.get(image)), name: name)
        }
        let asked = try await client.images.tag(image, as: name)
        try await client.finishShowing(asked.operation, quiet: global.quiet)
        try global.printed.mutated(try await client.images.get(asked.subject.metadata.id.description), name: name)
    }
}

/// `covey image prune`.
struct ImagePruneCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "prune", abstract: "Delete unused image data.",
        discussion: """
            Deletes unreferenced layers and downloads, failed images and unused untagged ones. With --all, also \
            deletes pulled images that no VM uses. Other images that have a name are always kept. It asks for \
            confirmation, or needs -f.

            Example: covey image prune --all --dry-run
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Also delete pulled images that no VM uses.")
    var all = false

    @OptionGroup var options: PruneOptions

    func perform(with client: CoveyClient) async throws {
        try await options.confirm {
            let doomed = try await client.images.prune(all: all, dryRun: true)
            return doomed.isEmpty ? nil : doomed.map { "\($0.kind.rawValue) \($0.name)" }.joined(separator: ", ")
        }
        let items = try await client.images.prune(all: all, dryRun: options.dryRun)
        let columns: [Column<PrunedItem>] = [
            Column("KIND") { $0.kind.rawValue }, Column("NAME") { $0.name }, Column("FREED") { $0.freed.rounded },
        ]
        if !items.isEmpty || global.printed.format != .table { try global.printed.list(items, columns) { $0.name } }
        if !global.quiet {
            let total = ByteCount(items.reduce(0) { $0 + $1.freed.bytes })
            Standard.error("\(options.dryRun ? "would free" : "freed") \(total.rounded)\n")
        }
    }
}
