internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveyPKI
internal import CoveySystem
internal import CoveyText

/// `covey token`.
struct APITokenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Manage the API tokens of remote users.",
        discussion: "Example: covey token create ci --tenant team --role operator",
        subcommands: [APITokenCreateCommand.self, APITokenListCommand.self, APITokenRemoveCommand.self])
}

/// `covey token create`.
private struct APITokenCreateCommand: Verb {
    private struct Created: Encodable {
        let metadata: AccessMetadata
        let spec: APIToken.Spec
        let status: APIToken.Status
        let secret: String?
    }

    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a token, and print it. It cannot be shown again.",
        discussion: """
            Its holder sets COVEY_HOST=https://HOST:PORT and COVEY_TOKEN, or runs covey login. You can give only a role \
            whose permissions you have.

            Example: covey token create ci --tenant team --role operator --ttl 30d
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "viewer, operator, admin, cluster-admin, or a role of covey role ls.")
    var role: String

    @Flag(help: "Give the role in every tenant.")
    var allTenants = false

    @Option(help: "How long it lasts, up to 3650d (default: 90d).")
    var ttl: DurationArgument?

    @Option(help: "Accept this client certificate (PEM) as the credential, and print no secret.", completion: .file())
    var cert: String?

    @Argument(help: "Its name, a DNS label.")
    var name: String

    func perform() async throws -> Int32 {
        // The file may hold the key too, which stays here.
        let certificate = try cert.map { try PeerCertificate(pem: try TextFile($0).text).pem }
        let (token, secret, notices) = try await global.connect {
            try await $0.access.createToken(
                name, role: role, allTenants: allTenants, ttl: ttl?.duration, certificate: certificate)
        }
        for notice in notices { Standard.error("note: \(notice)\n") }
        if global.printed.format == .table, cert == nil {
            Standard.error("This is shown only once, and is valid until \(token.spec.expiresAt.inSeconds):\n")
        }
        let created = Created(
            metadata: token.metadata, spec: token.spec, status: token.status, secret: cert == nil ? secret : nil)
        try global.printed.mutated(created, name: created.secret ?? name)
        return 0
    }
}

/// `covey token ls`.
private struct APITokenListCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List tokens, without their secrets.", discussion: "Example: covey token ls",
        aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        let now = wallClockTime()
        let columns: [Column<APIToken>] = [
            Column("NAME") { $0.metadata.name }, Column("ID") { $0.metadata.id ?? "-" },
            Column("TENANT") { $0.metadata.tenant ?? "(all)" }, Column("ROLE") { $0.spec.role },
            Column("KIND") { $0.spec.certificate == nil ? "secret" : "certificate" },
            Column("EXPIRES") { $0.spec.expiresAt > now ? $0.spec.expiresAt.inSeconds : "expired" },
            Column("CREATED BY") { $0.status.createdBy },
        ]
        try global.printed.list(try await global.connect { try await $0.access.listTokens() }, columns) {
            $0.metadata.name
        }
        return 0
    }
}

/// `covey token rm`.
private struct APITokenRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm",
        abstract: "Revoke tokens. Within 5 seconds, every node refuses them and has ended their calls.",
        discussion: """
            Tokens that they have created stay valid; covey token ls shows who created each.

            Example: covey token rm ci
            """, aliases: ["remove"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The tokens, by name or id.")
    var names: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(names) { name in
            let token = try await client.access.deleteToken(name)
            try global.printed.mutated(token, name: token.metadata.name)
        }
    }
}
