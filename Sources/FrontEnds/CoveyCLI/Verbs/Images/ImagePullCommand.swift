internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey image pull`.
struct ImagePullCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "pull", abstract: "Pull an image from a registry or a catalog.",
        discussion: """
            References use Docker's syntax. Credentials come from covey registry login, docker or podman. CATALOG/NAME \
            refers to a catalog entry if a catalog of that name is configured; see `covey image catalog`.

            Example: covey image pull alpine:3.20
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Local name of the image (default: the reference).")
    var name: String?

    @Flag(name: .customLong("plain-http"), help: "Connect to the registry without TLS.")
    var plainHTTP = false

    @Flag(help: "Allow unsigned and plain HTTP catalogs.")
    var insecure = false

    @Flag(name: .shortAndLong, help: "Return without waiting for completion.")
    var detach = false

    @Flag(
        name: .shortAndLong, help: "Pull it even if it is present, and move the name to the registry's current image.")
    var force = false

    @Argument(help: "The image, such as debian:bookworm or registry.example.com/team/app:1.2.")
    var reference: String

    func validate() throws {
        if force, detach || insecure { throw ValidationError("--force cannot be combined with --detach or --insecure") }
    }

    func perform() async throws -> Int32 {
        let parsed = try ImageReference(reference)
        let credentials = try await RegistryLogins().credentials(for: parsed)
        return try await global.connect { client in
            if force {
                let progress = Progress(quiet: global.quiet)
                defer { progress.clear() }
                let image = try await client.images.update(
                    parsed, name: name, plainHTTP: plainHTTP, credentials: credentials
                ) { progress.show($0) }.image
                try global.printed.mutated(image, name: image.metadata.name)
                return 0
            }
            let asked =
                if insecure {
                    try await client.images.pull(CatalogReference(reference, insecure: true), name: name)
                } else {
                    try await client.images.pull(
                        reference, name: name, plainHTTP: plainHTTP, credentials: credentials)
                }
            if !detach { try await client.finishShowing(asked.operation, quiet: global.quiet) }
            let now = detach ? asked.image : try await client.images.get(asked.image.metadata.id.description)
            try global.printed.mutated(now, name: now.metadata.name)
            return 0
        }
    }
}

/// Fetches the image that a machine is to be made of, where it is not there.
struct MissingImage: Sendable {
    let name: String
    let quiet: Bool

    private var reference: ImageReference? { ImageName.reference(name) }

    /// The image where it is there.
    func find(_ client: CoveyClient) async throws -> Image? {
        if let image = try await present(client, name) { return image }
        guard let reference, reference.familiar != name else { return nil }
        return try await present(client, reference.familiar)
    }

    /// The image; nil for one that is built here and not there yet, and for a name that is no reference: the daemon
    /// says what to do. Errors: those of the pull.
    func fetch(_ client: CoveyClient) async throws -> Image? {
        if let builtIn = BuiltInImage(rawValue: name), builtIn != .busybox {
            try await client.finishShowing(client.images.provide(builtIn).operation, quiet: quiet)
        }
        if let image = try await find(client) { return image }
        guard let reference else { return nil }
        let credentials = try await RegistryLogins().credentials(for: reference)
        let asked = try await client.images.pull(name, credentials: credentials)
        do {
            try await client.finishShowing(asked.operation, quiet: quiet)
        } catch let error as CoveyError { throw ImageName.explain(error, pulling: name) }
        return try await client.images.get(asked.image.metadata.id.description)
    }

    private func present(_ client: CoveyClient, _ name: String) async throws -> Image? {
        try await ifFound { try await client.images.get(name) }
    }
}
