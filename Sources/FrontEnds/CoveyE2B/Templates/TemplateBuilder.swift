internal import CSandboxPrograms
internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// Runs one build: the base, the steps in the tenant's builder, the snapshot, and last the tags.
struct TemplateBuilder: Sendable {
    /// The SDK's default image, for which `dev` stands in unless it has been pulled.
    private static let defaultImage = "e2bdev/base"
    private static let longestCommand = 4096

    private let build: TemplateBuilds.Build
    private let request: Fields
    private let client: CoveyClient
    private var settings: TemplateSettings
    private var credentials: RegistryCredentials?

    /// Errors: what is wrong with the request.
    init(_ build: TemplateBuilds.Build, _ request: Fields, _ client: CoveyClient) throws {
        try request.allow("fromImage", "fromTemplate", "fromImageRegistry", "force", "steps", "startCmd", "readyCmd")
        self.build = build
        self.request = request
        self.client = client
        settings = build.settings
        settings.startCommand = try request.text("startCmd")
        settings.readyCommand = try request.text("readyCmd")
        guard [settings.startCommand, settings.readyCommand].allSatisfy({ $0?.utf8.count ?? 0 <= Self.longestCommand })
        else {
            throw CoveyError(
                .invalid, "a start or ready command is longer than 4 KiB", remedy: "put it in a script, and copy that")
        }
        let registry = try request.object("fromImageRegistry")
        if let type = try registry.text("type") {
            guard type == "registry" else {
                throw CoveyError.refusing(
                    "registries of the type \(type.prefix(20))", "give a username and a password or token")
            }
            credentials = try RegistryCredentials(
                user: registry.text("username") ?? "", password: registry.text("password") ?? "")
        }
        _ = try TemplateDockerfile(from: "", inheritedUser: nil, request, settings)
    }

    func run() async throws {
        let base = try await client.layered(baseImage())
        let parent = BuiltTemplate(base)
        var settings = settings
        if settings.startCommand == nil {
            settings.startCommand = parent?.settings.startCommand
            settings.readyCommand = settings.readyCommand ?? parent?.settings.readyCommand
        }
        // The builder's mirror serves a digest under any name.
        let dockerfile = try TemplateDockerfile(
            from: "base@\(base.status.origin?.manifestDigest ?? "")",
            inheritedUser: parent?.image.status.configuration.user, request, settings)
        guard let template = try await image(from: dockerfile).flatMap(BuiltTemplate.init) else {
            throw CoveyError(.invalid, "the image's labels are larger than 32 KiB", remedy: "use another base image")
        }
        try await TemplateLibrary(client: client).publish(template, as: build.names, build: build.id) {
            try await TemplateStart(template: template, client: client, log: build.log).prepare()
        }
    }

    private func baseImage() async throws -> Image {
        if let name = try request.text("fromTemplate") {
            switch try await TemplateSource.amongImages(name, client) {
            case .built(let template): return template.image
            case .builtIn(let image): return try await provide(image)
            case .image(let image):
                if let found = try await ifFound({ try await client.images.get(image) }) { return found }
            case .pool, .snapshot: break
            }
            throw CoveyError.notFound(
                "template", name, remedy: "name a built template or an image; a snapshot cannot be a base")
        }
        let name = try request.text("fromImage") ?? Self.defaultImage
        let reference = try ImageReference(name)
        for candidate in [name, reference.familiar] {
            guard let found = try await ifFound({ try await client.images.get(candidate) }),
                found.status.state == .ready
            else { continue }
            // A forced build pulls again what came from there.
            if try !request.flag("force") || !found.spec.isPulled
                || found.status.origin?.reference != reference.canonical
            {
                return found
            }
        }
        if let builtIn = name == Self.defaultImage ? .dev : BuiltInImage(rawValue: name) {
            return try await provide(builtIn)
        }
        build.log.note("Pulling \(reference.familiar)")
        return try await client.images.update(reference, credentials: credentials) { _ in }.image
    }

    private func provide(_ image: BuiltInImage) async throws -> Image {
        build.log.note("Preparing the built-in image \(image.rawValue), which takes a few minutes once")
        try await client.operations.complete(client.images.provide(image))
        return try await client.images.get(image.rawValue)
    }

    private func image(from dockerfile: TemplateDockerfile) async throws -> Image? {
        let builder = Builder(client, report: build.log.note)
        let result = Guarded(Image?.none)
        try await builder.run(text: "") {
            let image = try await builder.images.collect(solve(dockerfile), as: [])
            result.use { $0 = image }
        }
        return result.use { $0 }
    }

    private func solve(_ dockerfile: TemplateDockerfile) async throws -> ContentDigest {
        let words = [
            "/bin/sh", "-c", String(cString: covey_template_build), "build.sh", TemplateFiles.directory,
            dockerfile.uploads.joined(separator: " "), String(cString: covey_template_provision),
        ]
        let input = Guarded(dockerfile.lines[...])
        let output = Guarded([UInt8]())
        let exit = try await client.execs.run(
            Builder.name, Program(arguments: words + dockerfile.options, standardInput: true),
            source: ExecSource(standardInput: { input.use { $0.popFirst() }.map { Array("\($0)\n".utf8) } })
        ) { piece in
            if case .stdout(let bytes) = piece { output.use { $0 = ($0 + bytes).suffix(100) } }
            if case .stderr(let bytes) = piece { build.log.write(bytes) }
        }
        guard exit?.code == 0, let id = ContentDigest(String(decoding: output.use { $0 }, as: UTF8.self)) else {
            throw CoveyError(.failure, "a step failed")
        }
        return id
    }
}
