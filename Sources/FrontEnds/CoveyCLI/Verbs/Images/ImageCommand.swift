internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey image`.
struct ImageCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "image", abstract: "Manage images.", discussion: "Example: covey image ls",
        subcommands: [
            ImageListCommand.self, ImagePullCommand.self, ImagePushCommand.self, ImageBuildCommand.self,
            ImageInspectCommand.self,
            ImageHistoryCommand.self, ImageExportCommand.self, ImageImportCommand.self,
            ImageRemoveCommand.self, ImageRegisterCommand.self, ImagePromoteCommand.self,
            ImageCatalogCommand.self, ImageTagCommand.self, ImagePruneCommand.self, ImageShareCommand.self,
        ])
}

/// `covey image ls`.
struct ImageListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List images.", discussion: "Example: covey image ls -o json",
        aliases: ["list"])

    static var columns: [Column<Image>] {
        [
            Column("NAME") { $0.metadata.name },
            Column("STATE") { $0.status.state.rawValue + ($0.status.shared ? ",shared" : "") },
            Column("SIZE") { $0.status.size?.rounded ?? "-" },
            Column("DIGEST") { $0.status.digest.map { String($0.prefix(19)) } ?? "-" },
            Column("CREATED") { $0.metadata.createdAt.inSeconds },
        ]
    }

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        try global.printed.list(try await client.images.list(), ImageListCommand.columns) { $0.metadata.name }
    }
}

/// `covey image build`.
struct ImageBuildCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "build", abstract: "Build an image from a Debian suite.",
        discussion: """
            If openssh-server is among the packages, root can log in with the keys from --ssh-key.

            Example: covey image build debian:bookworm --name base --package openssh-server --ssh-key ~/.ssh/id.pub
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Image name (default: the source).")
    var name: String?

    @Option(name: .customLong("package"), help: "Additional package to install. Repeatable.")
    var packages: [String] = []

    @Option(help: "Debian mirror (default: the host's).")
    var mirror: String?

    @Option(name: .customLong("ssh-key"), help: "File of SSH public keys to authorize for root. Repeatable.")
    var keys: [String] = []

    @Flag(name: .shortAndLong, help: "Return without waiting for completion.")
    var detach = false

    @Argument(help: "debian, debian:SUITE, busybox, dev or dev-jupyter.")
    var source: String

    func perform() async throws -> Int32 {
        let parsed = try parse(source)
        return try await global.connect { client in
            let asked = try await client.images.build(parsed, name: name ?? BuiltInImage(rawValue: source)?.rawValue)
            if !detach { try await client.finishShowing(asked.operation, quiet: global.quiet) }
            let now = detach ? asked.subject : try await client.images.get(asked.subject.metadata.id.description)
            try global.printed.mutated(now, name: now.metadata.name)
            return 0
        }
    }

    private func parse(_ source: String) throws -> ImageSpec.Source {
        let options = DebianOptions(
            packages: packages, mirror: mirror, sshKeys: try keys.flatMap { try PublicKeys.read($0) })
        try options.check()
        if let builtIn = BuiltInImage(rawValue: source) {
            guard options == DebianOptions() else {
                throw ValidationError("\(source) is built in and does not accept --package, --mirror or --ssh-key")
            }
            return builtIn.source
        }
        let given = options == DebianOptions() ? nil : options
        if source == "debian" { return .debian(suite: "", options: given) }
        let suite = source.dropFirst("debian:".count)
        guard source.hasPrefix("debian:"), !suite.isEmpty else {
            throw CoveyError(
                .invalid, "images cannot be built from \"\(source)\"", remedy: "use debian or debian:SUITE")
        }
        return .debian(suite: String(suite), options: given)
    }
}

/// `covey image inspect`.
private struct ImageInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of an image.",
        discussion: "Example: covey image inspect debian")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The image.")
    var image: String

    func perform(with client: CoveyClient) async throws {
        let image = try await client.images.get(image)
        try global.printed.object(image, name: image.metadata.name)
    }
}

/// `covey image rm`.
private struct ImageRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete images.", discussion: "Example: covey image rm debian",
        aliases: ["delete"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The images.")
    var images: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(images) { name in
            let asked = try await client.images.delete(name)
            try await client.finishShowing(asked.operation, quiet: global.quiet)
            try global.printed.mutated(asked.subject, name: name)
        }
    }
}
