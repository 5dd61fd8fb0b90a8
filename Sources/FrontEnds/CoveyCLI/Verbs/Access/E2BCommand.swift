internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

struct E2BCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "e2b", abstract: "Use the E2B SDK with Covey.", discussion: "Example: covey e2b env",
        subcommands: [E2BEnvCommand.self])

    /// Each open command takes a connection, so the limits of 200 in the Python and JavaScript SDKs are raised.
    static func variables(url: String, key: String) -> [String: String] {
        [
            "E2B_API_URL": url, "E2B_SANDBOX_URL": url, "E2B_API_KEY": key, "E2B_MAX_CONNECTIONS": "65536",
            "E2B_ENVD_RPC_CONNECTIONS": "65536",
        ]
    }
}

private struct E2BEnvCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "env", abstract: "Print the variables that point the E2B SDK at this daemon.",
        discussion: """
            After eval "$(covey e2b env)", each sandbox is a VM. The API key is the token that you are logged in with, or else \
            a new token. The first call builds the image dev.

            Example: covey e2b env --ttl 1d
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Role of a new token (default: operator).")
    var role: String?

    @Option(help: "Lifetime of a new token (default: 30d).")
    var ttl: DurationArgument?

    @Flag(help: "Do not build the image dev, or import a missing kernel.")
    var noBuild = false

    @Option(help: "Write the trusted CAs and Covey's to this file, and point HTTPS clients at it.", completion: .file())
    var caBundle: String?

    func perform(with client: CoveyClient) async throws {
        let lifetime = ttl?.duration ?? .seconds(30 * 86400)
        let url = try await client.access.listenerURL(for: lifetime)
        let key = try await token(client, lifetime).e2bKey
        var variables: [String: String] = E2BCommand.variables(url: url, key: key)
        if let caBundle {
            let authority = try await client.access.authority().certificate
            let path = try await BlockingPool().run { @Sendable in try CABundle.write(adding: authority, to: caBundle) }
            for name in CABundle.variables { variables[name] = path }
        } else if url.hasPrefix("https:") {
            Standard.error("note: the SDK must trust Covey's CA; add --ca-bundle FILE\n")
        }
        try show(variables)
        guard !noBuild else { return }
        do {
            try await MissingKernel(request: MachineRequest(image: BuiltInImage.dev.rawValue), quiet: global.quiet)
                .importAhead(client)
            _ = try await MissingImage(name: BuiltInImage.dev.rawValue, quiet: global.quiet).fetch(client)
        } catch var error as CoveyError where error.code != .cancelled {
            error.remedy =
                (error.remedy.map { "\($0); " } ?? "") + "the variables are valid, and --no-build skips this step"
            throw error
        }
    }

    private func show(_ variables: [String: String]) throws {
        guard global.printed.format == .table || global.printed.format == .name else {
            return try global.printed.mutated(variables, name: "")
        }
        for (name, value) in variables.sorted(by: <) {
            try global.printed.mutated(variables, name: "export \(name)=\(value.shellQuoted)")
        }
    }

    /// A key acts in its token's own tenant, so another tenant needs a new one.
    private func token(_ client: CoveyClient, _ lifetime: Duration) async throws -> APITokenText {
        if role == nil, ttl == nil, case .remote(let api) = client.endpoint,
            let own = try? APITokenText(api.token ?? ""), try await client.access.whoAmI().tenant == client.tenant
        {
            return own
        }
        let made = try await client.access.createToken(
            "e2b-\(CoveyClient.requestID().suffix(8))", role: role ?? "operator", ttl: lifetime)
        for notice in made.notices { Standard.error("note: \(notice)\n") }
        return try APITokenText(made.secret)
    }
}
