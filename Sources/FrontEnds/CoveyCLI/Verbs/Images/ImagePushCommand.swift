internal import ArgumentParser
internal import CoveyBuild
internal import CoveyClient
internal import CoveyModel

/// `covey image push`.
struct ImagePushCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "push", abstract: "Upload an image to a registry.",
        discussion: """
            Credentials come from covey registry login, docker or podman. An image without layers is sent as one layer.

            Example: covey image push app registry.example.com/team/app:1.2
            """)

    @OptionGroup var global: GlobalOptions
    @Flag(name: .customLong("plain-http"), help: "Connect to the registry without TLS.") var plainHTTP = false
    @Argument(help: "The image.") var image: String
    @Argument(help: "The repository and tag to write (default: the image's name).") var reference: String?

    func perform(with client: CoveyClient) async throws {
        let found = try await client.images.get(image)
        let target = try ImageReference(reference ?? found.metadata.name)
        let credentials = try await RegistryLogins().credentials(for: target)
        let digest = try await client.images.push(
            client.layered(found), to: target.canonical, plainHTTP: plainHTTP, credentials: credentials)
        try global.printed.mutated(
            ["reference": target.canonical, "digest": digest], name: "\(target.familiarRepository)@\(digest)")
    }
}
