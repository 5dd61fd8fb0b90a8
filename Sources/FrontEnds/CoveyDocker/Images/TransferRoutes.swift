internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import HTTPTypes

/// Brings images in and out: registries, archives and containers.
enum TransferRoutes {
    static let all = [
        Route("POST /images/create", streams: true) { try await $0["fromImage"] == nil ? importRoot($0) : pull($0) },
        Route("POST /images/*/push", streams: true, push), Route("POST /auth", logIn),
        Route("POST /commit", streams: true, commit),
        Route("POST /images/load", streams: true, load), Route("GET /images/get", streams: true, save),
        Route("GET /images/*/get", streams: true, save),
    ]

    private static func pull(_ call: Call) async throws {
        guard let reference = try call.reference(call["fromImage"]) else { return }
        if call["platform"] != nil {
            try await call.checkPlatform(call.server.ownClient().nodes.local().status.architecture)
        }
        try await call.withProgress {
            let (image, isNew) = try await PullProgress(call).report { progress in
                try await call.client.images.update(
                    reference, plainHTTP: isLoopback(reference.registry), credentials: credentials(call),
                    progress: progress)
            }
            if let origin = image.status.origin {
                try await call.emit(.fields(["status": "Digest: \(origin.registryDigest)"]))
            }
            try await call.emit(
                .fields([
                    "status":
                        "Status: \(isNew ? "Downloaded newer image" : "Image is up to date") for \(reference.familiar)"
                ]))
        }
    }

    private static func push(_ call: Call) async throws {
        let wanted = try call.reference(call.name)
        let takesAll = try call["tag"] == nil && ImageReference(call.name).tag == nil
        let records = try await call.images().flatMap(\.records).filter {
            takesAll ? $0.reference?.familiarRepository == wanted?.familiarRepository : $0.reference == wanted
        }
        guard !records.isEmpty else {
            throw CoveyError(.notFound, "An image does not exist locally with the tag: \(call.name)")
        }
        try await call.withProgress {
            for case (let record, let name?) in records.map({ ($0, $0.reference) }) {
                try await call.emit(
                    .fields(["status": "The push refers to repository [\(name.registry)/\(name.repository)]"]))
                let digest = try await call.client.images.push(
                    call.client.layered(record), to: name.canonical, plainHTTP: isLoopback(name.registry),
                    credentials: credentials(call))
                try await call.emit(.fields(["status": "\(name.selector): digest: \(digest)"]))
                try await call.emit(.fields(["aux": ["Tag": name.selector, "Digest": digest]]))
            }
        }
    }

    private static func logIn(_ call: Call) async throws {
        let body = try await call.body()
        let registry = String(
            try (body.text("serveraddress") ?? "docker.io").trimmingPrefix("https://").trimmingPrefix("http://").prefix
            { $0 != "/" })
        guard let credentials = try credentials(body) else { throw CoveyError(.invalid, "the request has no username") }
        try await call.client.images.checkLogin(registry: registry, plainHTTP: isLoopback(registry), credentials)
        try await call.reply(fields: ["Status": "Login Succeeded", "IdentityToken": ""])
    }

    private static func load(_ call: Call) async throws {
        try await call.withProgress {
            let image = try await call.client.images.add { write in
                try await call.upload(to: write)
                try await call.begin()
            }
            guard let origin = image.status.origin else {
                try await call.complete(call.client.images.delete("\(image.metadata.id)"))
                throw CoveyError(
                    .invalid, "the archive contains no image", remedy: "use docker import for a root file system")
            }
            let name = try? ImageReference(origin.reference).familiar
            if let name { try await call.client.images.adopt(image, as: name) }
            try await call.emit(
                .fields(["stream": name.map { "Loaded image: \($0)\n" } ?? "Loaded image ID: \(image.dockerID)\n"]))
        }
    }

    private static func save(_ call: Call) async throws {
        guard call.all("names").count < 2 else {
            throw CoveyError.refusing("several images in one archive", "save each into its own")
        }
        let image = try await call.image(call["names"])
        let id = "\(try await call.client.layered(image.record).metadata.id)"
        try await call.client.images.export(id, as: image.isByID ? "" : image.record.metadata.name) {
            try await call.exchange.stream($0, type: Call.tar)
        }
        try await call.exchange.endStream()
    }

    private static func importRoot(_ call: Call) async throws {
        guard call["fromSrc"] == "-" else {
            throw CoveyError.refusing("an import from a URL", "download the file, and import that")
        }
        let (name, config) = try (
            call.reference(call["repo"]), ImageChanges.apply(call.all("changes"), to: [:])
        )
        let first = try await call.nextPart() ?? []
        var choices = ImageChoices()
        // gzip, bzip2, xz and zstd. Only a plain archive can be kept as a layer.
        let signatures: [[UInt8]] = [[0x1F, 0x8B], [0x42, 0x5A, 0x68], [0xFD, 0x37], [0x28, 0xB5]]
        if signatures.contains(where: { first.starts(with: $0) }) {
            guard config == [:] else {
                throw CoveyError.refusing("--change for a compressed archive", "decompress it first")
            }
            choices.initPath = "none"
        } else {
            choices.layerConfiguration = try config.encoded()
        }
        let image = try await call.client.images.add(choices: choices) { write in
            try await write(first)
            try await call.upload(to: write)
        }
        if let name { try await call.client.images.adopt(image, as: name.familiar) }
        try await call.emit(.fields(["status": image.dockerID]))
        try await call.exchange.endStream()
    }

    private static func commit(_ call: Call) async throws {
        let (body, container, name) = try await (
            call.body(), call.container(call["container"] ?? ""), call.reference(call["repo"])
        )
        let keys = ImageConfiguration().oci.members.keys
        let config = container.fullConfig.members.merging(body.given) { $1 }.filter { keys.contains($0.key) }
        let changed = try ImageChanges.apply(call.all("changes"), to: config)
        let labels = CommitOrigin(container).labels
        let pauses: Bool = (call["pause"] == nil || call.flag("pause")) && container.machine.status.phase == .running
        if pauses { try checkReadableWhilePaused(container) }
        let image: Image
        do {
            image = try await whilePaused(pauses ? container : nil, call) {
                try await call.client.commit(container.machine, as: changed, labels: labels)
            }
        } catch
            where container.machine.isUp
        {
            // The copy ends with the container's command, and is then made from the stopped disk.
            guard
                (try? await call.client.machines.wait(container.machine.metadata.id, within: .seconds(10)) { !$0.isUp })
                    != nil
            else { throw error }
            image = try await call.client.commit(container.machine, as: changed, labels: labels)
        }
        if let name { try await call.client.images.adopt(image, as: name.familiar) }
        try await call.reply(fields: ["Id": image.dockerID], status: .created)
    }

    /// The keeper of a shared kernel reads the files of a paused container.
    private static func checkReadableWhilePaused(_ container: Container) throws {
        guard container.machine.spec.kernelSharing == nil || container.machine.status.driver != .qemu else { return }
        throw CoveyError.refusing(
            "pausing container \(container.name) for a commit", "stop it first, or use docker commit --pause=false")
    }

    private static func whilePaused(_ container: Container?, _ call: Call, _ body: () async throws -> Image)
        async throws -> Image
    {
        guard let container else { return try await body() }
        let result: Result<Image, any Error>
        do {
            try await call.complete(call.client.machines.pause(container.vm))
            result = .success(try await body())
        } catch { result = .failure(error) }
        // Also if the client has gone.
        let resumption: Task<VirtualMachine, any Error> = Task {
            try await call.complete(call.client.machines.resume(container.vm))
        }
        let resumed: Result<VirtualMachine, any Error> = await resumption.result
        let image: Image = try result.get()
        _ = try resumed.get()
        return image
    }

    /// Docker's users expect a registry on loopback to work without TLS.
    private static func isLoopback(_ registry: String) -> Bool {
        ["localhost", "127.0.0.1"].contains(registry.halves(":").name)
    }

    private static func credentials(_ call: Call) throws -> RegistryCredentials? {
        let text = (call.exchange.header("X-Registry-Auth") ?? "").replacing("-", with: "+").replacing("_", with: "/")
        let bytes = Data(base64Encoded: text + String(repeating: "=", count: (4 - text.count % 4) % 4))
        return try credentials(Fields(bytes.flatMap { JSONValue(bytes: $0) }))
    }

    private static func credentials(_ fields: Fields) throws -> RegistryCredentials? {
        let (user, token) = try (fields.text("username"), fields.text("identitytoken"))
        return user ?? token == nil
            ? nil
            : RegistryCredentials(user: user ?? "", password: try fields.text("password") ?? "", identityToken: token)
    }
}
