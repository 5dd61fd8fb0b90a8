internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey image register`.
struct ImageRegisterCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "register", abstract: "Create an image from a root file system in a file or directory.",
        discussion: """
            The file can be ext4, qcow2 (with or without partitions) or a tar archive, uncompressed or compressed with \
            gzip, xz or zstd. The client uploads it to the daemon. The init system is detected automatically.

            Example: covey image register web ./rootfs.ext4 --cmd /usr/sbin/nginx
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "One argument of the entrypoint. Repeatable.")
    var entrypoint: [String] = []

    @Option(
        name: .customLong("cmd"), parsing: .unconditionalSingleValue,
        help: "One argument of the default command. Repeatable.")
    var command: [String] = []

    @Option(name: .customLong("env"), help: "Environment variable for all processes, as NAME=VALUE. Repeatable.")
    var environment: [KeyValue] = []

    @Option(name: .customLong("init"), help: "Absolute path of the image's init, or none.")
    var initPath: String?

    @Option(help: "Default user for processes.")
    var user: String?

    @Option(help: "Default working directory.")
    var workdir: String?

    @Option(name: .customLong("label"), help: "Set a label, as KEY=VALUE. Repeatable.")
    var labels: [KeyValue] = []

    @Flag(name: .shortAndLong, help: "Return without waiting for completion.")
    var detach = false

    @Argument(help: "The image's name.")
    var name: String

    @Argument(help: "The file or directory.", completion: .file())
    var source: String

    func perform() async throws -> Int32 {
        let choices = ImageChoices(
            entrypoint: entrypoint.isEmpty ? nil : entrypoint, command: command.isEmpty ? nil : command,
            environment: environment.map, workingDirectory: workdir, user: user, initPath: initPath)
        try choices.check()
        try Names.checkImage(name)
        let sent = try SentRoot(source)
        return try await global.connect { client in
            let asked = try await client.images.register(
                name, file: sent.name, choices: choices, labels: labels.map, pieces: { try await sent.next() })
            if !detach { try await client.finishShowing(asked.operation, quiet: global.quiet) }
            let now = detach ? asked.subject : try await client.images.get(asked.subject.metadata.id.description)
            try global.printed.mutated(now, name: now.metadata.name)
            return 0
        }
    }
}

/// `covey image promote`.
struct ImagePromoteCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "promote", abstract: "Create an image from a stopped VM's disk.",
        discussion: """
            The new image inherits the configuration of the VM's image.

            Example: covey image promote web web:2
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .customLong("label"), help: "Set a label, as KEY=VALUE. Repeatable.")
    var labels: [KeyValue] = []

    @Flag(name: .shortAndLong, help: "Return without waiting for completion.")
    var detach = false

    @Argument(help: "The VM.")
    var vm: String

    @Argument(help: "The image's name.")
    var name: String

    func perform(with client: CoveyClient) async throws {
        let asked = try await client.images.promote(vm, name: name, labels: labels.map)
        if !detach { try await client.finishShowing(asked.operation, quiet: global.quiet) }
        let now = detach ? asked.subject : try await client.images.get(asked.subject.metadata.id.description)
        try global.printed.mutated(now, name: now.metadata.name)
    }
}
