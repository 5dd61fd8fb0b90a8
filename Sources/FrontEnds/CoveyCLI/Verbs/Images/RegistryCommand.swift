internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import CoveyText

/// `covey registry`.
struct RegistryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "registry", abstract: "Manage image registry logins.",
        discussion: "Example: covey registry login registry.example.com -u ann --password-stdin",
        subcommands: [RegistryLoginCommand.self, RegistryLogoutCommand.self])
}

/// `covey registry login`.
private struct RegistryLoginCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "login", abstract: "Log in to a registry.",
        discussion: """
            The credentials are verified with the registry, then stored where docker or podman also find them.

            Example: covey registry login registry.example.com -u ann --password-stdin < password
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .shortAndLong, help: "The user name.")
    var user: String?

    @Flag(name: .customLong("password-stdin"), help: "Read the password from standard input.")
    var passwordFromInput = false

    @Flag(name: .customLong("plain-http"), help: "Connect to the registry without TLS.")
    var plainHTTP = false

    @Argument(help: "Registry host (default: docker.io).")
    var registry = "docker.io"

    func perform() async throws -> Int32 {
        let host = try RegistryHost(registry).name
        guard let user = try user ?? Prompt.ask("User: ", hidden: false), !user.isEmpty, !user.contains(":") else {
            throw ValidationError("specify the user with -u")
        }
        let typed = passwordFromInput ? try firstLine() : try Prompt.ask("Password: ", hidden: true)
        guard let password = typed, !password.isEmpty else {
            throw ValidationError("pass the password on standard input with --password-stdin")
        }
        let credentials = RegistryCredentials(user: user, password: password)
        try await global.connect { client in
            try await client.images.checkLogin(registry: host, plainHTTP: plainHTTP, credentials)
        }
        let file = try await RegistryLogins().save(host, credentials)
        if !global.quiet { Standard.error("covey: credentials saved in \(file)\n") }
        if !global.quiet, file == ProcessEnvironment["XDG_RUNTIME_DIR"].map({ "\($0)/containers/auth.json" }) {
            Standard.error(
                "covey: a logout or reboot removes that file; to keep a login, use docker login or REGISTRY_AUTH_FILE\n"
            )
        }
        Standard.output("\(host)\n")
        return 0
    }

    private func firstLine() throws -> String? {
        let text: String = try TextFile(input: "-").text
        return String(text.prefix { $0 != "\n" })
    }
}

/// `covey registry logout`.
private struct RegistryLogoutCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "logout", abstract: "Log out of a registry.",
        discussion: "Example: covey registry logout registry.example.com")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "Registry host (default: docker.io).")
    var registry = "docker.io"

    func perform() async throws -> Int32 {
        let host = try RegistryHost(registry).name
        guard try await RegistryLogins().remove(host) else {
            throw CoveyError.notFound("login", host, remedy: "you are not logged in to this registry")
        }
        Standard.output("\(host)\n")
        return 0
    }
}

/// A registry's host as a user writes it.
struct RegistryHost {
    let name: String

    /// Errors: ``ErrorCode/invalid``.
    init(_ text: String) throws(CoveyError) {
        let valid = try? ImageReference("\(text)/x/y").registry
        guard let valid, valid == text || text == "index.docker.io" else {
            throw CoveyError(
                .invalid, "\"\(text)\" is not a valid registry host",
                remedy: "omit the scheme and path: registry.example.com, localhost:5000")
        }
        name = valid
    }
}
