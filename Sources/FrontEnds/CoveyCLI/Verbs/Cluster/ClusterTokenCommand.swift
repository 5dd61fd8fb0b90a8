internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey cluster token`.
struct ClusterTokenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Manage the tokens with which hosts join.",
        discussion: "Example: covey cluster token create --uses 2",
        subcommands: [TokenCreateCommand.self, TokenListCommand.self, TokenRemoveCommand.self])
}

/// `covey cluster token create`.
private struct TokenCreateCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a join token, and print the join command.",
        discussion: """
            Whoever has the token can add a node, and with it control every VM. With -q, only the token is printed.

            Example: covey cluster token create --ttl 10m --uses 2
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "How long it lasts, up to 30d (default: 1h).")
    var ttl: DurationArgument?

    @Option(help: "How many hosts can join with it (default: 1).")
    var uses: Int?

    func perform() async throws -> Int32 { try await NewToken.create(ttl: ttl?.duration, uses: uses, global) }
}

/// `covey cluster token ls`.
private struct TokenListCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List the join tokens that can still be used.",
        discussion: "Example: covey cluster token ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        let columns: [Column<JoinToken>] = [
            Column("ID") { $0.id }, Column("EXPIRES") { $0.expiresAt.inSeconds },
            Column("USES LEFT") { "\($0.usesLeft)" },
        ]
        try global.printed.list(try await global.connect { try await $0.cluster.listJoinTokens() }, columns) { $0.id }
        return 0
    }
}

/// `covey cluster token rm`.
private struct TokenRemoveCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Revoke a join token. Nodes that have joined with it stay.",
        discussion: "Example: covey cluster token rm 1f3a9c20", aliases: ["remove"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The token's id.")
    var id: String

    func perform() async throws -> Int32 {
        try await global.connect { try await $0.cluster.deleteJoinToken(id) }
        try global.printed.mutated(["id": id], name: id)
        return 0
    }
}

/// A join token with its secret, as it is printed once.
struct NewToken: Encodable {
    let id: String
    let token: String
    let expiresAt: Timestamp
    let usesLeft: Int

    static func create(ttl: Duration?, uses: Int?, _ global: GlobalOptions) async throws -> Int32 {
        let (made, secret) = try await global.connect { try await $0.cluster.createJoinToken(ttl: ttl, uses: uses) }
        guard global.printed.format == .table else {
            let token = NewToken(id: made.id, token: secret, expiresAt: made.expiresAt, usesLeft: made.usesLeft)
            try global.printed.object(token, name: secret)
            return 0
        }
        let hosts = made.usesLeft == 1 ? "one host" : "up to \(made.usesLeft) hosts"
        Standard.error("Run this on \(hosts) before \(made.expiresAt.inSeconds), with that host's address:\n")
        Standard.output("covey cluster join --advertise ADDRESS --token \(secret)\n")
        return 0
    }
}
