internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey auth`.
struct AuthCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "auth", abstract: "Show who you are and what you may do.",
        discussion: "Example: covey auth whoami",
        subcommands: [WhoAmICommand.self, CanICommand.self, AuthorityCommand.self, ExchangeCommand.self])
}

/// `covey auth whoami`.
private struct WhoAmICommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "whoami", abstract: "Show your identity, tenant and roles.",
        discussion: "Example: covey auth whoami")

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        let identity = try await global.connect { try await $0.access.whoAmI() }
        try global.printed.object(identity, name: identity.subject)
        return 0
    }
}

/// `covey auth can-i`.
private struct CanICommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "can-i", abstract: "Say whether you have a permission. Exits with 0 for yes and 1 for no.",
        discussion: "Example: covey auth can-i create vm --tenant ci")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "VERB KIND, or KIND:VERB.")
    var permission: [String]

    func perform() async throws -> Int32 {
        let text = permission.reversed().joined(separator: ":")
        _ = try Permission.parse(text)
        let isAllowed = try await global.connect { try await $0.access.can(text) }
        try global.printed.mutated(["allowed": isAllowed], name: isAllowed ? "yes" : "no")
        return isAllowed ? 0 : 1
    }
}

/// `covey auth exchange`.
private struct ExchangeCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "exchange", abstract: "Exchange your JWT for an API token with the same roles, and print it.",
        discussion: """
            A call ends when its credential expires. Use this at the start of a CI job that outlasts its JWT.

            Example: covey auth exchange --ttl 2h
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "How long it lasts, up to the daemon's oidc.exchange-hours (default: 1h).")
    var ttl: DurationArgument?

    func perform() async throws -> Int32 {
        let (token, secret) = try await global.connect { try await $0.access.exchange(ttl: ttl?.duration) }
        let fields = ["name": token.metadata.name, "token": secret, "expiresAt": "\(token.spec.expiresAt)"]
        try global.printed.mutated(fields, name: secret)
        return 0
    }
}

/// `covey auth ca`.
private struct AuthorityCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ca", abstract: "Print the CA of the API's certificates; with -q, its hash.",
        discussion: """
            Other gRPC clients need it, and so does covey login with a JWT or a client certificate.

            Example: covey auth ca > ca.pem
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Replace it first. Every client then needs the new CA, or a new token.")
    var rotate = false

    func perform() async throws -> Int32 {
        let (certificate, hash) = try await global.connect { try await $0.access.authority(rotates: rotate) }
        if global.printed.format == .table {
            Standard.output(TerminalText.lines(certificate))
        } else {
            try global.printed.object(["certificate": certificate, "hash": hash], name: hash)
        }
        return 0
    }
}
