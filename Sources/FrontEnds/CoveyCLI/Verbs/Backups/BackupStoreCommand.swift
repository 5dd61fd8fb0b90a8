internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import CoveyText

/// `covey backup store`.
struct BackupStoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "store", abstract: "Manage the places that backups go to.",
        discussion: "Example: covey backup store ls",
        subcommands: [BackupStoreAddCommand.self, BackupStoreListCommand.self, BackupStoreRemoveCommand.self])
}

/// `covey backup store add`.
private struct BackupStoreAddCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "add", abstract: "Add an S3 bucket, an SFTP server or a directory as a backup store.",
        discussion: """
            A restic repository is created there unless there is one. Keep a copy of the password elsewhere: no backup \
            can be restored without it, and Covey never shows it.

            Example: covey backup store add offsite s3:https://s3.example/bucket --password-file key --credentials-file s3.env
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "The file with the password that encrypts the backups.", completion: .file())
    var passwordFile: String

    @Option(
        help: "For S3, a file that sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For SFTP, a private key.",
        completion: .file())
    var credentialsFile: String?

    @Option(help: "For SFTP, a file with the server's keys, as ssh-keyscan prints them.", completion: .file())
    var knownHosts: String?

    @Option(help: "For S3, the CA of the server's certificate, if the host does not trust it.", completion: .file())
    var caFile: String?

    @Flag(help: "Change the location and credentials of an existing store.")
    var replace = false

    @Argument(help: "The name.")
    var name: String

    @Argument(help: "s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH, or an absolute directory of the daemon's host.")
    var location: String

    func perform(with client: CoveyClient) async throws {
        var files = BackupCredentials.Files()
        files.password = try await Self.read(passwordFile)
        files.credentials = try await Self.read(credentialsFile)
        files.knownHosts = try await Self.read(knownHosts)
        files.certificate = try await Self.read(caFile)
        let store = try await client.backups.addStore(name, at: location, files, replace: replace)
        if !global.quiet {
            let verb = store.status.initialized ? "created a new" : "opened the existing"
            Standard.error("\(verb) repository at \(store.spec.location)\n")
        }
        try global.printed.mutated(store, name: store.metadata.name)
    }

    private static func read(_ path: String?) async throws -> String {
        guard let path else { return "" }
        // A password must stay as it is, with any line endings inside it.
        return try await BlockingPool().run { try TextFile(input: path).verbatim }
    }
}

/// `covey backup store ls`.
private struct BackupStoreListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List backup stores.", discussion: "Example: covey backup store ls",
        aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<BackupStore>] = [
            Column("NAME") { $0.metadata.name },
            Column("LOCATION") { $0.spec.location.description },
        ]
        try global.printed.list(try await client.backups.stores(), columns) { $0.metadata.name }
    }
}

/// `covey backup store rm`.
private struct BackupStoreRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Remove backup stores and their credentials. The backups stay where they are.",
        discussion: "Example: covey backup store rm offsite", aliases: ["delete"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The stores.")
    var stores: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(stores) { name in
            guard let store = try await client.backups.stores().first(where: { $0.metadata.name == name }) else {
                throw CoveyError.notFound("backup store", name, remedy: "see covey backup store ls")
            }
            try await client.backups.removeStore(name)
            try global.printed.mutated(store, name: name)
        }
    }
}
