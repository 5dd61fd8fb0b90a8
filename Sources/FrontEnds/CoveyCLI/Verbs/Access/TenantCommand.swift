internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey tenant`.
struct TenantCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "tenant", abstract: "Manage tenants, which separate resources and have quotas.",
        discussion: "Example: covey tenant create ci",
        subcommands: [
            TenantCreateCommand.self, TenantListCommand.self, TenantInspectCommand.self, TenantSetCommand.self,
            TenantRemoveCommand.self,
        ])
}

/// `covey tenant create`.
private struct TenantCreateCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a tenant, unless it exists.",
        discussion: """
            Other commands act in it with --tenant or COVEY_TENANT. Its VMs reach no private address until covey \
            tenant set allows that.

            Example: covey tenant create ci
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "Its name, a DNS label.")
    var name: String

    func perform() async throws -> Int32 {
        try global.printed.mutated(try await global.connect { try await $0.tenants.create(name) }, name: name)
        return 0
    }
}

/// `covey tenant ls`.
private struct TenantListCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List tenants, with their usage and limits.",
        discussion: "Example: covey tenant ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        let amounts = [QuotaItem.vms, .cpus, .memory, .disk].map { item in
            Column<TenantAccount>(item.rawValue.uppercased()) { account in
                item.text(account.status.usage[item] ?? 0)
                    + (account.spec.quota[item].map { "/\(item.text($0))" } ?? "")
            }
        }
        let accounts = try await global.connect { try await $0.tenants.list() }
        try global.printed.list(accounts, [Column("NAME") { $0.metadata.name }] + amounts) { $0.metadata.name }
        return 0
    }
}

/// `covey tenant inspect`.
private struct TenantInspectCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show a tenant's details.", discussion: "Example: covey tenant inspect ci")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The tenant.")
    var name: String

    func perform() async throws -> Int32 {
        try global.printed.object(try await global.connect { try await $0.tenants.get(of: name) }, name: name)
        return 0
    }
}

/// `covey tenant set`.
private struct TenantSetCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Set which private addresses a tenant's VMs and pulls may reach.",
        discussion: """
            The list replaces the one before, and applies to running VMs and their open connections.

            Example: covey tenant set ci --allow 10.1.0.0/16,10.2.0.5
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Comma-separated address blocks, all, or none.")
    var allow: String

    @Argument(help: "The tenant.")
    var name: String

    func perform() async throws -> Int32 {
        let reach = try AddressPolicy(texts: allow.split { $0 == "," || $0.isWhitespace }.map(String.init))
        try global.printed.mutated(
            try await global.connect { try await $0.tenants.setReach(of: name, reach) }, name: name)
        return 0
    }
}

/// `covey tenant rm`.
private struct TenantRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete tenants that have no resources.",
        discussion: "Example: covey tenant rm ci", aliases: ["remove"])

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Delete what they have in the trash for good.")
    var force = false

    @Argument(help: "The tenants.")
    var names: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(names) { name in
            for item in try await client.tenants.delete(name, force: force) {
                Standard.error("covey: lost with tenant \(name): \(item)\n")
            }
            try global.printed.mutated(["name": name], name: name)
        }
    }
}
