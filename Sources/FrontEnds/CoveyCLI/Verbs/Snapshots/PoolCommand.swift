internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey pool`.
struct PoolCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pool", abstract: "Manage pools of pre-warmed VMs.",
        discussion: "Example: covey pool ls",
        subcommands: [
            PoolListCommand.self, PoolCreateCommand.self, PoolSetCommand.self, PoolInspectCommand.self,
            PoolRemoveCommand.self,
        ])
}

/// `covey pool ls`.
private struct PoolListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List pools.",
        discussion: """
            HITS counts requests served by a pre-warmed VM. WAITS counts requests that found the pool empty.

            Example: covey pool ls
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<Pool>] = [
            Column("NAME") { $0.metadata.name },
            Column("SNAPSHOT") { $0.spec.snapshotName },
            Column("READY") { "\($0.status.ready)/\($0.spec.size)" },
            Column("HITS") { "\($0.status.hits)" },
            Column("WAITS") { "\($0.status.waits)" },
            Column("PROBLEM") { $0.status.lastError?.message ?? "-" },
        ]
        try global.printed.list(try await client.pools.list(), columns) { $0.metadata.name }
    }
}

/// `covey pool create`.
private struct PoolCreateCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a pool of pre-warmed VMs from a snapshot.",
        discussion: """
            The VMs are restored from the snapshot one at a time, while the host has free memory, and kept paused. \
            `covey run --pool NAME` takes one and resumes it.

            Example: covey pool create ci --from warm --size 3
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "The snapshot.")
    var from: String

    @OptionGroup var place: SnapshotNodeOption

    @Option(help: "Number of VMs to keep ready, 0 to \(PoolSpec.largest).")
    var size: Int

    @Option(name: [.long, .customShort("l")], help: "Set a label, as KEY=VALUE. Repeatable.")
    var label: [KeyValue] = []

    @Argument(help: "The name.")
    var name: String

    func perform(with client: CoveyClient) async throws {
        let from = try await place.resolve(from, client, quiet: global.quiet)
        let pool = try await client.pools.create(name, from: from, size: size, labels: label.map)
        try global.printed.mutated(pool, name: pool.metadata.name)
    }
}

/// `covey pool set`.
private struct PoolSetCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Resize a pool.",
        discussion: "Example: covey pool set ci --size 5")

    @OptionGroup var global: GlobalOptions

    @Option(help: "Number of VMs to keep ready, 0 to \(PoolSpec.largest).")
    var size: Int

    @Argument(help: "The pool.")
    var pool: String

    func perform(with client: CoveyClient) async throws {
        let pool = try await client.pools.resize(pool, to: size)
        try global.printed.mutated(pool, name: pool.metadata.name)
    }
}

/// `covey pool inspect`.
private struct PoolInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of a pool.",
        discussion: "Example: covey pool inspect ci")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The pool.")
    var pool: String

    func perform(with client: CoveyClient) async throws {
        let pool = try await client.pools.get(pool)
        try global.printed.object(pool, name: pool.metadata.name)
    }
}

/// `covey pool rm`.
private struct PoolRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete pools and their idle VMs.",
        discussion: "Example: covey pool rm ci", aliases: ["delete"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The pools.")
    var pools: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(pools) { name in
            let pool = try await client.pools.get(name)
            try await client.pools.delete(name)
            for machine in try await client.machines.list() where machine.spec.pool == pool.metadata.id {
                try await EffectWait(client: client, isRequired: true).deleted(machine)
            }
            try global.printed.mutated(pool, name: pool.metadata.name)
        }
    }
}
