internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey ui`.
struct UICommand: Verb {
    private struct Login: Encodable {
        let url: String
        let expiresAt: Timestamp
    }

    static let configuration = CommandConfiguration(
        commandName: "ui", abstract: "Print a URL that logs you in to the web console.",
        discussion: """
            The URL works once, within five minutes, and the session lasts 12 hours. Unless http.listen is set, the \
            console is served on 127.0.0.1 only; forward its port with ssh -L to use it from another computer.

            Example: covey ui --role viewer
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Role of the session (default: your own rights).")
    var role: String?

    func perform() async throws -> Int32 {
        let login = try await global.connect { try await $0.access.loginURL(role: role) }
        for notice in login.notices { Standard.error("note: \(notice)\n") }
        try global.printed.mutated(Login(url: login.url, expiresAt: login.expiresAt), name: login.url)
        return 0
    }
}
