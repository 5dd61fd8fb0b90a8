internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc

/// `covey login`.
struct LoginCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "login", abstract: "Connect to a remote daemon, and save that as the current context.",
        discussion: """
            Name several nodes of a cluster, and commands use the first one that works. The credential is saved in \
            ~/.config/covey/contexts.json. Scripts need no login: COVEY_HOST and COVEY_TOKEN are enough.

            Example: covey login https://a.example.com:7443 https://b.example.com:7443
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "An API token or a JWT; - reads it from standard input (default: COVEY_TOKEN, or ask).")
    var token: String?

    @Option(help: "A registered client certificate, in place of a token.", completion: .file())
    var cert: String?

    @Option(help: "The certificate's key (default: the same file).", completion: .file())
    var key: String?

    @Option(help: "The API's CA, as a file or a hash; an API token already names it (COVEY_CA).", completion: .file())
    var ca: String?

    @Option(help: "The context's name (default: the first host).")
    var name: String?

    @Argument(help: "https://HOST[:PORT] of one or more nodes.")
    var servers: [String]

    func validate() throws {
        if servers.isEmpty { throw ValidationError("specify the daemon, such as https://HOST:7443") }
        if cert != nil, token != nil { throw ValidationError("specify either --token or --cert") }
        if cert == nil, key != nil { throw ValidationError("--key needs --cert") }
        if name == Contexts.local || name == "" { throw ValidationError("choose another --name") }
    }

    func perform() async throws -> Int32 {
        var api = try RemoteAPI(servers: servers.flatMap { $0.split(separator: ",").map(String.init) })
        api.caHash = try (ca ?? Contexts.variable("COVEY_CA")).map { try Contexts.hash(ofCA: $0) }
        (api.certificate, api.key) = (cert.map { URL(filePath: $0).path }, key.map { URL(filePath: $0).path })
        if cert == nil {
            let given = try await BlockingPool("covey-token").run {
                try token == "-"
                    ? readLine() : token ?? Contexts.variable("COVEY_TOKEN") ?? Prompt.ask("Token: ", hidden: true)
            }
            guard let given, !given.isEmpty else { throw ValidationError("specify the token with --token -") }
            api.token = given.filter { !$0.isWhitespace }
        }
        _ = try global.tenant.map { try Tenant($0) }
        var contexts = try Contexts.load()
        let identity = try await CoveyClient.connect(to: .remote(api)) { try await $0.access.login() }
        let host = api.servers.first.flatMap { NodeAddress.split(String($0.dropFirst("https://".count)))?.host }
        contexts.current = name ?? (host == Contexts.local ? nil : host) ?? "remote"
        contexts.saved[contexts.current] = Contexts.Context(api: api, tenant: global.tenant)
        try contexts.save()
        if !global.quiet {
            Standard.error("logged in as \(identity.subject), in tenant \(global.tenant ?? identity.tenant)\n")
        }
        ContextCommand.warnIfOverridden()
        try global.printed.mutated(identity, name: contexts.current)
        return 0
    }
}
