internal import CoveyAPI
package import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var images: ImageClient { ImageClient(client: self) } }

/// Images, registries and catalogs.
package struct ImageClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Images.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    var registries: Covey_V1_Registries.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    var catalogs: Covey_V1_Catalogs.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Asks for an image; without a name it is made from the source. An empty suite is the daemon's choice.
    package func build(
        _ source: ImageSpec.Source, name: String? = nil, labels: [String: String] = [:],
        requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Image> {
        var message = Covey_V1_BuildImageRequest()
        message.tenant = tenant
        message.requestID = requestID
        if let name { message.name = name }
        message.source = Covey_V1_ImageSource(source)
        message.labels = labels
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.build(request, options: options)
            return Mutation(subject: try Image(answer.image), operation: try Operation(answer.operation))
        }
    }

    /// An image by name or id.
    package func get(_ name: String) async throws -> Image {
        let request = Covey_V1_GetImageRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable { try Image(try await rpc.get(request, options: options)) }
    }

    /// All images, by name.
    package func list() async throws -> [Image] {
        try await client.pages { token in
            let message = Covey_V1_ListImagesRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            let answer = try await rpc.list(message, options: options)
            return (try answer.items.map { try Image($0) }, answer.nextPageToken)
        }
    }

    /// Asks for an image to be deleted.
    package func delete(_ name: String, requestID: String = CoveyClient.requestID()) async throws -> Mutation<Image> {
        try await client.deleting(name, id: \.subject.metadata.id) { reference in
            let request: Covey_V1_DeleteImageRequest = .with {
                $0.tenant = tenant
                $0.requestID = requestID
                $0.name = reference
            }
            let answer = try await rpc.delete(request, options: options)
            return Mutation(subject: try Image(answer.image), operation: try Operation(answer.operation))
        } readFirst: {
            Mutation(subject: try await get(name))
        }
    }

    /// Lets every tenant use an image, or ends that.
    package func share(_ name: String, _ isShared: Bool) async throws -> Image {
        let request = Covey_V1_ShareRequest.with { ($0.tenant, $0.name, $0.shared) = (tenant, name, isShared) }
        return try Image(try await client.repeatable { try await rpc.share(request, options: options) })
    }

    /// Sends a root file system and asks for an image of it.
    ///
    /// - Parameters:
    ///   - name: The image's name.
    ///   - file: The file's or folder's name, for people.
    ///   - choices: What is said of its programs in place of what is found.
    ///   - pieces: Waits for the next piece; nil at the end.
    package func register(
        _ name: String, file: String, choices: ImageChoices = ImageChoices(), labels: [String: String] = [:],
        requestID: String = CoveyClient.requestID(), pieces: @escaping @Sendable () async throws -> FilePiece?
    ) async throws -> Mutation<Image> {
        var header = Covey_V1_RegisterImageHeader()
        header.tenant = tenant
        header.requestID = requestID
        header.name = name
        header.file = file
        header.choices = Covey_V1_ImageChoices(choices)
        header.labels = labels
        let first = Covey_V1_RegisterImageRequest.with { $0.header = header }
        // A stream cannot be sent twice, so this call is not repeated.
        return try await client.once {
            let answer = try await rpc.register(options: streamOptions) { writer in
                try await writer.write(first)
                while let piece = try await pieces() {
                    var message = Covey_V1_RegisterImageRequest()
                    switch piece {
                    case .bytes(let bytes): message.file = Data(bytes)
                    case .zeros(let count): message.zeros = count
                    }
                    try await writer.write(message)
                }
            }
            return Mutation(subject: try Image(answer.image), operation: try Operation(answer.operation))
        }
    }

    /// Asks for an image of a stopped machine's disk.
    package func promote(
        _ machine: String, name: String, labels: [String: String] = [:], requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Image> {
        var message = Covey_V1_PromoteImageRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.machine = machine
        message.name = name
        message.labels = labels
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.promote(request, options: options)
            return Mutation(subject: try Image(answer.image), operation: try Operation(answer.operation))
        }
    }

    /// Asks for an image of a catalog's entry; without a name it is called as the entry.
    package func pull(
        _ entry: CatalogReference, name: String? = nil, labels: [String: String] = [:],
        requestID: String = CoveyClient.requestID()
    ) async throws -> (image: Image, operation: Operation?) {
        var message = Covey_V1_PullImageEntryRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.entry = Covey_V1_CatalogReference(entry)
        if let name { message.name = name }
        message.labels = labels
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.pullEntry(request, options: options)
            return (try Image(answer.image), answer.hasOperation ? try Operation(answer.operation) : nil)
        }
    }

    /// What the catalogs offer, or one of them.
    package func catalogEntries(
        of catalog: String? = nil, kinds: [CatalogEntry.Kind] = [], insecure: Bool = false
    ) async throws -> [CatalogEntry] {
        var message = Covey_V1_ListCatalogEntriesRequest()
        message.tenant = tenant
        if let catalog { message.catalog = catalog }
        message.kinds = kinds.map(\.wire)
        message.insecure = insecure
        return try await client.repeatable { [request = message] in
            let answer = try await catalogs.list(request, options: options)
            return try answer.items.map { try CatalogEntry($0) }
        }
    }

    /// Asks for a further name of an image.
    package func tag(
        _ image: String, as name: String, labels: [String: String] = [:], requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Image> {
        var message = Covey_V1_TagImageRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.image = image
        message.name = name
        message.labels = labels
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.tag(request, options: options)
            return Mutation(subject: try Image(answer.image), operation: try Operation(answer.operation))
        }
    }

    /// Removes what no image needs; with `all` also images that were pulled and that nothing uses. Returns what went,
    /// or for a `dryRun` what would.
    package func prune(
        all: Bool = false, dryRun: Bool = false, requestID: String = CoveyClient.requestID()
    ) async throws -> [PrunedItem] {
        let request = Covey_V1_PruneImagesRequest.with {
            ($0.tenant, $0.requestID, $0.all, $0.dryRun) = (tenant, requestID, all, dryRun)
        }
        // A repeat would not know what the first try removed; and it takes as long as removing does.
        return try await client.once {
            try await rpc.prune(request, options: streamOptions).items.map { try PrunedItem($0) }
        }
    }

    /// Asks for an image of a registry; one that is there is answered without an operation.
    package func pull(
        _ reference: String, name: String? = nil, plainHTTP: Bool = false, credentials: RegistryCredentials? = nil,
        labels: [String: String] = [:], requestID: String = CoveyClient.requestID()
    ) async throws -> (image: Image, operation: Operation?) {
        var message = Covey_V1_PullImageRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.reference = reference
        if let name { message.name = name }
        message.plainHTTP = plainHTTP
        if let credentials { message.credentials = Covey_V1_RegistryCredentials(credentials) }
        message.labels = labels
        return try await client.repeatable { [request = message] in
            let answer = try await registries.pull(request, options: options)
            return (try Image(answer.image), answer.hasOperation ? try Operation(answer.operation) : nil)
        }
    }

    /// An image of layers as an OCI layout in one tar, or one blob of it, piece by piece.
    package func export(
        _ name: String, as reference: String? = nil, blob: String? = nil,
        output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        let request = Covey_V1_ExportImageRequest.with {
            ($0.tenant, $0.name) = (tenant, name)
            if let reference { $0.reference = reference }
            if let blob { $0.blob = blob }
        }
        try await client.once {
            try await registries.export(request, options: streamOptions) { response in
                for try await part in response.messages { try await output([UInt8](part.data)) }
            }
        }
    }

    /// Gives an image a name in place of its own, and takes it from the image that had it. Nil untags the image.
    @discardableResult
    package func rename(_ image: Image, to name: String?) async throws -> Image {
        let request = Covey_V1_RenameImageRequest.with {
            ($0.tenant, $0.image, $0.name) = (tenant, "\(image.metadata.id)", name ?? "")
        }
        return try await client.repeatable { try Image(try await rpc.rename(request, options: options)) }
    }

    /// Uploads an image that has layers to a registry. Returns the manifest's digest.
    package func push(_ image: Image, to reference: String, plainHTTP: Bool = false, credentials: RegistryCredentials?)
        async throws -> String
    {
        let request = Covey_V1_PushImageRequest.with {
            ($0.tenant, $0.name, $0.reference, $0.plainHTTP) = (tenant, "\(image.metadata.id)", reference, plainHTTP)
            if let credentials { $0.credentials = .init(credentials) }
        }
        return try await client.repeatable { try await registries.push(request, options: streamOptions).digest }
    }

    /// Asks a registry, through the daemon, whether it takes credentials. Errors: ``ErrorCode/unauthenticated``.
    package func checkLogin(
        registry: String, plainHTTP: Bool = false, _ credentials: RegistryCredentials
    ) async throws {
        var message = Covey_V1_CheckLoginRequest()
        message.tenant = tenant
        message.registry = registry
        message.plainHTTP = plainHTTP
        message.credentials = Covey_V1_RegistryCredentials(credentials)
        let request = message
        var patient = streamOptions
        patient.timeout = .seconds(120)
        let options = patient
        _ = try await client.once { try await registries.checkLogin(request, options: options) }
    }
}

/// A piece of a file that is sent.
package enum FilePiece: Hashable, Sendable {
    /// Its next bytes.
    case bytes([UInt8])
    /// So many zeros.
    case zeros(Int64)
}
