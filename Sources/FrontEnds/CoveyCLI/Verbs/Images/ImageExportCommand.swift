internal import ArgumentParser
internal import CoveyClient

/// `covey image export`.
struct ImageExportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Export a layered image as an OCI archive.",
        discussion: """
            The archive contains the image's original blobs, and can be read by skopeo and podman.

            Example: covey image export alpine alpine.tar
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The image.")
    var image: String

    @Argument(help: "Output file, or - for standard output.")
    var file: String

    func perform() async throws -> Int32 {
        try await Download(what: "an archive", file: file, mode: 0o644).run(global) {
            try await $0.images.export(image, output: $1)
        }
    }
}
