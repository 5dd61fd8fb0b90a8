internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey volume`.
struct VolumeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "volume", abstract: "Manage persistent volumes.", discussion: "Example: covey volume ls",
        subcommands: [
            VolumeListCommand.self, VolumeCreateCommand.self, VolumeAttachCommand.self, VolumeDetachCommand.self,
            VolumeResizeCommand.self, VolumeProtectCommand.self, VolumeUnprotectCommand.self,
            VolumeSnapshotCommand.self,
            VolumeInspectCommand.self,
            VolumeRemoveCommand.self, VolumeExportCommand.self, VolumeImportCommand.self,
        ])
}

/// `covey volume ls`.
private struct VolumeListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List volumes.", discussion: "Example: covey volume ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws -> Int32 {
        var columns: [Column<Volume>] = [
            Column("NAME") { $0.metadata.name },
            Column("STATE") { $0.spec.deleting ? "deleting" : $0.status.state.rawValue },
            Column("SIZE") { $0.spec.size.rounded },
            Column("FORMAT") { $0.spec.format.rawValue },
            Column("ATTACHED") { volume in
                let users = volume.spec.attachments.map { "\($0.name):\($0.path)\($0.readOnly ? ":ro" : "")" }
                return users.isEmpty ? "-" : users.joined(separator: ",")
            },
        ]
        let nodes = client.isClusterWide ? (try? await client.nodes.list()) ?? [] : []
        if nodes.count > 1 {
            let names = Dictionary(nodes.map { ($0.metadata.id, $0.metadata.name) }) { first, _ in first }
            columns.insert(Column("NODE") { $0.status.node.map { names[$0] ?? "\($0)" } ?? "-" }, at: 4)
        }
        try global.printed.list(try await client.volumes.list(), columns) { $0.metadata.name }
        return 0
    }
}

/// `covey volume create`.
private struct VolumeCreateCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a volume.",
        discussion: """
            The volume is formatted as ext4 unless --raw is given.

            Example: covey volume create data --size 10G
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Size, such as 10G. Space is allocated on write.")
    var size: ByteCount

    @Flag(help: "Do not create a file system.")
    var raw = false

    @Option(help: "Create it on this node. Default: the one that is called, unless that takes no new VMs.")
    var node: String?

    @Option(name: [.long, .customShort("l")], help: "Set a label, as KEY=VALUE. Repeatable.")
    var label: [KeyValue] = []

    @Argument(help: "The name.")
    var name: String

    func perform(with client: CoveyClient) async throws {
        let asked = try await client.volumes.create(
            name, size: size, format: raw ? .raw : .ext4, labels: label.map, on: node)
        try await client.finishShowing(asked.operation, quiet: global.quiet)
        try global.printed.mutated(try await client.volumes.get(name), name: name)
    }
}

/// `covey volume inspect`.
private struct VolumeInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of a volume.",
        discussion: "Example: covey volume inspect data")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The volume.")
    var volume: String

    func perform(with client: CoveyClient) async throws {
        let volume = try await client.volumes.get(volume)
        try global.printed.object(volume, name: volume.metadata.name)
    }
}

/// `covey volume rm`.
private struct VolumeRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Move volumes to the trash.",
        discussion: """
            If the trash cannot keep a volume, the volume stays. An anonymous volume is deleted at once.

            Example: covey volume rm data
            """, aliases: ["delete"])

    @OptionGroup var global: GlobalOptions
    @OptionGroup var purge: PurgeOption

    @Argument(help: "The volumes.")
    var volumes: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(volumes) { name in
            let asked = try await client.volumes.delete(name, purge.disposal)
            try await global.finish(deletion: asked.operation, with: client)
            try global.printed.mutated(asked.subject, name: name)
        }
    }
}

/// `covey volume resize`.
private struct VolumeResizeCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "resize", abstract: "Grow a volume.",
        discussion: """
            A VM sees the new size at its next start, when the file system is grown too.

            Example: covey volume resize data --size 20G
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "The new size.")
    var size: ByteCount

    @Argument(help: "The volume.")
    var volume: String

    func perform(with client: CoveyClient) async throws {
        let asked = try await client.volumes.resize(volume, to: size)
        try await client.finishShowing(asked.operation, quiet: global.quiet)
        try global.printed.mutated(try await client.volumes.get(volume), name: asked.subject.metadata.name)
    }
}

/// `covey volume snapshot`.
private struct VolumeSnapshotCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "snapshot", abstract: "Copy a volume.",
        discussion: """
            A VM that writes to the volume is flushed and keeps running; the copy is from one instant. Without a \
            running writer, and on a file system with reflinks, the copy is instant and initially uses no extra space.

            Example: covey volume snapshot data data-monday
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The volume.")
    var volume: String

    @Argument(help: "The name of the copy.")
    var snapshot: String

    func perform(with client: CoveyClient) async throws {
        let asked = try await client.volumes.snapshot(volume, as: snapshot)
        try await client.finishShowing(asked.operation, quiet: global.quiet)
        try global.printed.mutated(try await client.volumes.get(snapshot), name: snapshot)
    }
}
