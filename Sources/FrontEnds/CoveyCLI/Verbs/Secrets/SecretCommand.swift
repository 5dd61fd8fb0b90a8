internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

struct SecretCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "secret", abstract: "Manage secrets.", discussion: "Example: covey secret ls",
        subcommands: [
            SecretListCommand.self, SecretCreateCommand.self, SecretSetCommand.self, SecretInspectCommand.self,
            SecretRemoveCommand.self, SecretRotateKeyCommand.self,
        ])
}

private struct SecretListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List secrets.", discussion: "Example: covey secret ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<Secret>] = [
            Column("NAME") { $0.metadata.name },
            Column("FOR") {
                $0.spec.hosts.isEmpty ? "the guest" : $0.spec.hosts.map(\.description).joined(separator: ",")
            },
            Column("VERSION") { "\($0.metadata.generation)" },
            Column("UPDATED") { "\($0.status.updatedAt)" },
        ]
        try global.printed.list(try await client.secrets.list(), columns) { $0.metadata.name }
    }
}

private struct SecretCreateCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a secret from standard input.",
        discussion: """
            With --for, a VM gets a placeholder, which is replaced in the headers of its HTTPS requests to those hosts. \
            Without it, a VM gets the value. No command shows a value.

            Example: covey secret create github --for api.github.com --for github.com
            """)

    @OptionGroup var global: GlobalOptions
    @Option(name: .customLong("for"), help: "Send it only to HOST[:PORT] or *.DOMAIN[:PORT]. Repeatable.") var host:
        [String] = []
    @Option(name: [.long, .customShort("l")], help: "Set a label, as KEY=VALUE. Repeatable.") var label: [KeyValue] = []
    @Argument(help: "The name.") var name: String

    func perform() async throws -> Int32 {
        let value = try await SecretValue.fromStandardInput()
        return try await global.connect { client in
            try global.printed.mutated(
                try await client.secrets.create(name, value: value, hosts: host, labels: label.map), name: name)
            return 0
        }
    }
}

private struct SecretSetCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Replace a secret's value with standard input.",
        discussion: """
            Running VMs use the new value at once, except in the variables of processes that run already.

            Example: covey secret set github
            """)

    @OptionGroup var global: GlobalOptions
    @Option(name: .customLong("for"), help: "Replace its hosts. Repeatable.") var host: [String] = []
    @Argument(help: "The secret.") var secret: String

    func perform() async throws -> Int32 {
        let value = try await SecretValue.fromStandardInput()
        return try await global.connect { client in
            let changed = try await client.secrets.set(secret, value: value, hosts: host)
            try global.printed.mutated(changed, name: changed.metadata.name)
            return 0
        }
    }
}

private struct SecretInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show a secret, without its value.",
        discussion: "Example: covey secret inspect github")

    @OptionGroup var global: GlobalOptions
    @Argument(help: "The secret.") var secret: String

    func perform(with client: CoveyClient) async throws {
        let found = try await client.secrets.get(secret)
        try global.printed.object(found, name: found.metadata.name)
    }
}

private struct SecretRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete secrets.",
        discussion: """
            Running VMs lose them at once, and a warning names their users. A VM does not boot while one of its secrets is missing.

            Example: covey secret rm github
            """, aliases: ["delete"])

    @OptionGroup var global: GlobalOptions
    @Argument(help: "The secrets.") var secrets: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(secrets) { name in
            let secret = try await client.secrets.get(name)
            let users = try await client.secrets.delete(name).map(\.description).joined(separator: ", ")
            if !users.isEmpty {
                Standard.error("warning: secret \(secret.metadata.name) is deleted, but still used by \(users)\n")
            }
            try global.printed.mutated(secret, name: secret.metadata.name)
        }
    }
}

private struct SecretRotateKeyCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rotate-key", abstract: "Encrypt the secrets of all tenants with a new key.",
        discussion: """
            The keys are in the daemon's state/secret-keys directory, and in no backup. Copy the new one to a safe place.

            Example: covey secret rotate-key
            """)

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let rotation = try await client.secrets.rotateKey()
        try global.printed.mutated(rotation, name: rotation.key)
        guard !rotation.unreadable.isEmpty else { return }
        throw CoveyError(
            .corrupt, "cannot decrypt \(rotation.unreadable.joined(separator: ", "))",
            remedy: "restore the old key and repeat this, or use covey secret set")
    }
}
