internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey volume export`.
struct VolumeExportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Export a volume to a file.",
        discussion: """
            The file is a tar archive without the volume's holes, and is readable only by its owner. A VM that writes \
            to the volume is flushed and keeps running; the content is from one instant.

            Example: covey volume export data data.volume
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Overwrite the file if it exists.")
    var replace = false

    @Argument(help: "The volume.")
    var volume: String

    @Argument(help: "Output file, or - for standard output.", completion: .file())
    var file: String

    func perform() async throws -> Int32 {
        try await Download(what: "a volume", file: file, replace: replace).run(global) {
            try await $0.volumes.export(volume, output: $1)
        }
    }
}

/// `covey volume import`.
struct VolumeImportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Create a volume from a file written by covey volume export.",
        discussion: """
            A truncated or changed file is refused, and so is a name that is taken.

            Example: covey volume import data.volume data-2
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "The file is a raw disk image, which has no checksum. Unless it holds ext4, the volume is raw.")
    var image = false

    @Option(help: "Create it on this node. Default: the one that is called, unless that takes no new VMs.")
    var node: String?

    @Option(name: [.long, .customShort("l")], help: "Set a label, as KEY=VALUE. Repeatable.")
    var label: [KeyValue] = []

    @Argument(help: "Input file, or - for standard input.", completion: .file())
    var file: String

    @Argument(help: "Volume name (default: its original name).")
    var name: String?

    func validate() throws {
        if image, name == nil { throw ValidationError("--image requires a volume name") }
    }

    func perform() async throws -> Int32 {
        let pieces = try input()
        return try await global.connect { client in
            let asked = try await client.volumes.importVolume(
                as: name, isImage: image, labels: label.map, on: node, pieces: pieces)
            try await client.finishShowing(asked.operation, quiet: global.quiet)
            let volume = try await client.volumes.get("\(asked.subject.metadata.id)")
            try global.printed.mutated(volume, name: volume.metadata.name)
            return 0
        }
    }

    private func input() throws -> @Sendable () async throws -> FilePiece? {
        // This also refuses a directory, which `SentRoot` would pack.
        let bytes = try Upload(noun: "volume", file: file).open()
        guard image, file != "-" else {
            return { try await bytes().map { SparseFile.isZero($0) ? .zeros(Int64($0.count)) : .bytes($0) } }
        }
        let sparse = try SentRoot(file)
        return { try await sparse.next() }
    }
}
