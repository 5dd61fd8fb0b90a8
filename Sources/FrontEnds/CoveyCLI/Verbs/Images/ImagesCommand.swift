internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey images`.
struct ImagesCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "images", abstract: "List images.", discussion: "Example: covey images debian")

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "List all images; this is the default.")
    var all = false

    @Argument(help: "List only this image, with any tag unless one is given.")
    var name: String?

    func perform(with client: CoveyClient) async throws -> Int32 {
        let images = try await client.images.list().filter { image in
            guard let name else { return true }
            let own = image.metadata.name
            return own == name || own.hasPrefix(name + ":") || own + ":latest" == name
        }
        try global.printed.list(images, ImageListCommand.columns) { $0.metadata.name }
        return 0
    }
}
