internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey image import`.
struct ImageImportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Import an image from an OCI or docker save archive.",
        discussion: """
            The file is a tar archive written by skopeo (oci-archive, docker-archive), podman save or docker save.

            Example: covey image import app.tar app
            """)

    private static let endings = [".gz", ".zst", ".tgz", ".tar", ".oci"]

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Return without waiting for completion.")
    var detach = false

    @Argument(help: "The archive.", completion: .file())
    var file: String

    @Argument(help: "Image name (default: the file name).")
    var name: String?

    func perform() async throws -> Int32 {
        let name = name ?? stem
        try Names.checkImage(name)
        let sent = try SentRoot(file)
        return try await global.connect { client in
            let asked = try await client.images.register(
                name, file: sent.name, choices: ImageChoices(), labels: [:], pieces: { try await sent.next() })
            if !detach { try await client.finishShowing(asked.operation, quiet: global.quiet) }
            let now = detach ? asked.subject : try await client.images.get(asked.subject.metadata.id.description)
            try global.printed.mutated(now, name: now.metadata.name)
            return 0
        }
    }

    /// The file's name without folders and endings.
    private var stem: String {
        var stem = file.split(separator: "/").last.map { String($0) } ?? file
        while let ending = ImageImportCommand.endings.first(where: { stem.hasSuffix($0) && stem.count > $0.count }) {
            stem.removeLast(ending.count)
        }
        return stem
    }
}
