internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey role`.
struct RoleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "role", abstract: "Manage roles, and give them to OIDC users and groups.",
        discussion: "Example: covey role grant operator group:dev --tenant team",
        subcommands: [
            RoleCreateCommand.self, RoleListCommand.self, RoleInspectCommand.self, RoleRemoveCommand.self,
            RoleGrantCommand.self, RoleRevokeCommand.self,
        ])
}

/// `covey role create`.
private struct RoleCreateCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a role. It cannot be changed afterwards.",
        discussion: """
            Without --tenant, a cluster administrator's role can be used in every tenant.

            Kinds: \(Permission.Kind.allCases.map(\.rawValue).joined(separator: ", ")).
            Verbs: \(Permission.Verb.allCases.map(\.rawValue).joined(separator: ", ")); host- kinds have only use. \
            * is every verb, or every kind from vm to event.

            Example: covey role create runner --allow '*:read,vm:*'
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Permissions, as comma-separated KIND:VERB. Can be repeated.")
    var allow: [String] = []

    @Argument(help: "Its name, a DNS label.")
    var name: String

    func perform() async throws -> Int32 {
        let permissions = allow.flatMap { $0.split { $0 == "," || $0.isWhitespace }.map(String.init) }
        let role = try await global.connect { try await $0.access.createRole(name, permissions: permissions) }
        try global.printed.mutated(role, name: name)
        return 0
    }
}

/// `covey role ls`.
private struct RoleListCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List roles.", discussion: "Example: covey role ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        let columns: [Column<Role>] = [
            Column("NAME") { $0.metadata.name }, Column("TENANT") { $0.metadata.tenant ?? "(all)" },
            Column("PERMISSIONS") { "\($0.spec.permissions.count)" }, Column("GRANTS") { "\($0.status.grants.count)" },
            Column("CREATED") { $0.metadata.createdAt?.inSeconds ?? "built in" },
        ]
        try global.printed.list(try await global.connect { try await $0.access.listRoles() }, columns) {
            $0.metadata.name
        }
        return 0
    }
}

/// `covey role inspect`.
private struct RoleInspectCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show a role's permissions, and who has it.",
        discussion: "Example: covey role inspect operator")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The role.")
    var name: String

    func perform() async throws -> Int32 {
        let named = try await global.connect { try await $0.access.listRoles() }.filter { $0.metadata.name == name }
        guard let role = named.count == 1 ? named.first : named.first(where: { $0.metadata.tenant == global.tenant })
        else {
            throw CoveyError.notFound("role", name, remedy: "see covey role ls; a tenant's own role needs --tenant")
        }
        try global.printed.object(role, name: name)
        return 0
    }
}

/// `covey role rm`.
private struct RoleRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete roles that nobody has.", discussion: "Example: covey role rm runner",
        aliases: ["remove"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The roles.")
    var names: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(names) { try global.printed.mutated(try await client.access.deleteRole($0), name: $0) }
    }
}

/// The arguments of `covey role grant` and `revoke`.
struct GrantOptions: ParsableArguments, Sendable {
    @Flag(help: "In every tenant.")
    var allTenants = false

    @Argument(help: "The role.")
    var role: String

    @Argument(help: "user:NAME or group:NAME, as in the issuer's JWTs.")
    var subject: String

    func apply(isGranted: Bool, _ global: GlobalOptions) async throws -> Int32 {
        let (grant, notices) = try await global.connect {
            try await $0.access.set(role: role, of: subject, allTenants: allTenants, isGranted: isGranted)
        }
        for notice in notices { Standard.error("note: \(notice)\n") }
        try global.printed.mutated(grant, name: subject)
        return 0
    }
}

/// `covey role grant`.
private struct RoleGrantCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "grant", abstract: "Give a role to a user or group of the OIDC issuer.",
        discussion: "Example: covey role grant operator group:dev --tenant team")

    @OptionGroup var global: GlobalOptions
    @OptionGroup var grant: GrantOptions

    func perform() async throws -> Int32 { try await grant.apply(isGranted: true, global) }
}

/// `covey role revoke`.
private struct RoleRevokeCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "revoke", abstract: "Take a role from a user or group. Their open calls end within 5 seconds.",
        discussion: "Example: covey role revoke operator group:dev --tenant team")

    @OptionGroup var global: GlobalOptions
    @OptionGroup var grant: GrantOptions

    func perform() async throws -> Int32 { try await grant.apply(isGranted: false, global) }
}
