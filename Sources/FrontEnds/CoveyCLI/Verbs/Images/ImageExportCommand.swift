internal import ArgumentParser
internal import CoveyBuild
internal import CoveyClient
internal import CoveyModel

/// `covey image export`.
struct ImageExportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Export an image as an OCI archive.",
        discussion: """
            The archive contains the image's original blobs, and can be read by docker, podman and skopeo. \
            An image without layers is written as one layer.

            Example: covey image export alpine alpine.tar
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The image.")
    var image: String

    @Argument(help: "Output file, or - for standard output.")
    var file: String

    func perform() async throws -> Int32 {
        try await Download(what: "an archive", file: file, mode: 0o644).run(global) {
            client, write in
            let found = try await client.images.get(image)
            let name =
                found.status.origin?.reference.unlessEmpty ?? (try? ImageReference(found.metadata.name))?.canonical
            try await client.images.export("\(client.layered(found).metadata.id)", as: name, output: write)
        }
    }
}
