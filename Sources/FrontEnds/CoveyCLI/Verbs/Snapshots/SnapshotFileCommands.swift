internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey snapshot export`.
struct SnapshotExportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Export a snapshot to a file.",
        discussion: """
            The file contains the disk, volumes and memory, including any secrets, and is readable only by its owner.

            Example: covey snapshot export before-upgrade web.snapshot
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Overwrite the file if it exists.")
    var replace = false

    @Argument(help: "The snapshot.")
    var snapshot: String

    @Argument(help: "Output file, or - for standard output.", completion: .file())
    var file: String

    func perform() async throws -> Int32 {
        try await Download(what: "a snapshot", file: file, replace: replace).run(global) {
            try await $0.snapshots.export(snapshot, output: $1)
        }
    }
}

/// `covey snapshot import`.
struct SnapshotImportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Import a snapshot from a file written by covey snapshot export.",
        discussion: """
            The file determines what runs in VMs restored from it. Import only files that you trust.

            Example: covey snapshot import web.snapshot
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "Snapshot file, or - for standard input.", completion: .file())
    var file: String

    @Argument(help: "Snapshot name (default: its original name).")
    var name: String?

    func perform() async throws -> Int32 {
        let bytes = try Upload(noun: "snapshot", file: file).open()
        return try await global.connect { client in
            let (snapshot, obstacle) = try await client.snapshots.importSnapshot(as: name, bytes: bytes)
            try global.printed.mutated(snapshot, name: snapshot.metadata.name)
            if let obstacle, !global.quiet {
                Standard.error(
                    """
                    covey: the snapshot's memory cannot be restored on this node: \(obstacle.message)
                    covey: boot from its disk with covey snapshot restore --cold \(snapshot.metadata.name) --as VM

                    """)
            }
            return 0
        }
    }
}
