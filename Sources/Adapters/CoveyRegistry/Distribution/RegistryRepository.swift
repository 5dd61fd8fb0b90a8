internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// A repository in a registry with its mirrors, which are asked first.
struct RegistryRepository: Sendable {
    let reference: ImageReference
    let endpoints: [RegistryEndpoint]
    /// Whether the caller is a restricted tenant.
    let isRestricted: Bool

    private typealias Document = (manifest: Manifest, digest: ContentDigest, bytes: [UInt8])

    /// A repository. Credentials go to the registry itself, never to a mirror. `reach` does not apply to mirrors,
    /// which the administrator chose.
    init(
        _ reference: ImageReference, plainHTTP: Bool, credentials: RegistryCredentials?, reach: AddressPolicy?,
        settings: RegistrySettings,
        session: HTTPSession
    ) throws(CoveyError) {
        self.reference = reference
        isRestricted = reach != nil
        var endpoints: [RegistryEndpoint] = []
        for mirror in settings.mirrors[reference.registry] ?? [] {
            var text = mirror
            while text.hasSuffix("/") { text.removeLast() }
            guard let base = URL(string: text), HTTPOrigin(base) != nil else {
                throw CoveyError(
                    .invalid, "the mirror \(mirror) is not an HTTP or HTTPS URL", remedy: "see registry.mirrors")
            }
            endpoints.append(
                RegistryEndpoint(base: base, name: base.text, session: session, credentials: nil, reach: nil))
        }
        endpoints.append(
            try RegistryRepository.endpoint(
                reference.registry, plainHTTP: plainHTTP, credentials: credentials, reach: reach, settings: settings,
                session: session))
        self.endpoints = endpoints
    }

    /// A registry's own server.
    static func endpoint(
        _ registry: String, plainHTTP: Bool, credentials: RegistryCredentials?, reach: AddressPolicy?,
        settings: RegistrySettings,
        session: HTTPSession
    ) throws(CoveyError) -> RegistryEndpoint {
        let scheme = plainHTTP || settings.plainHTTP.contains(registry) ? "http" : "https"
        let host = registry == "docker.io" ? RegistryEndpoint.dockerHost : registry
        guard let base = URL(string: "\(scheme)://\(host)"), HTTPOrigin(base) != nil else {
            throw CoveyError(.invalid, "\(registry) is not a valid registry host")
        }
        return RegistryEndpoint(base: base, name: registry, session: session, credentials: credentials, reach: reach)
    }

    /// The manifest for a platform, verified. Documents that `blobs` has cached are not downloaded again.
    func image(_ platform: Platform, cachedIn blobs: BlobStore) async throws -> FoundManifest {
        let first = try await manifest(reference.selector, expected: reference.digest, size: nil, blobs)
        switch first.manifest {
        case .image(let image): return FoundManifest(manifest: image, digest: first.digest, bytes: first.bytes)
        case .index(let entries):
            let chosen = try Manifest.choose(platform, from: entries)
            let second = try await manifest("\(chosen.digest)", expected: chosen.digest, size: chosen.size, blobs)
            guard case .image(let image) = second.manifest else {
                throw CoveyError(
                    .unsupported, "the image's index refers to another index",
                    remedy: "report this to the image's publisher")
            }
            return FoundManifest(
                manifest: image, digest: second.digest, bytes: second.bytes, index: (first.digest, first.bytes))
        }
    }

    /// The servers' bytes of a blob behind an offset, from the first that has it.
    func blob(_ digest: ContentDigest, from offset: Int64) async throws -> HTTPAnswer {
        try await first { endpoint in
            let answer = try await endpoint.blob(reference.repository, digest, from: offset)
            if endpoint !== endpoints.last, ![200, 206].contains(answer.status) {
                throw HTTPProblem.of(answer.status, answer, name: "\(digest)")
            }
            return answer
        }
    }

    private func manifest(
        _ selector: String, expected: ContentDigest?, size: Int64?, _ blobs: BlobStore
    ) async throws -> Document {
        try await first { endpoint in
            if let cached = try await cached(selector, at: endpoint, blobs),
                expected == nil || cached.digest == expected, size == nil || size == Int64(cached.bytes.count)
            {
                return cached
            }
            let (bytes, type) = try await endpoint.manifest(reference.repository, selector)
            let digest = try ContentDigest.of(bytes)
            guard expected == nil || digest == expected, size == nil || size == Int64(bytes.count) else {
                throw CoveyError(
                    .corrupt,
                    "\(endpoint.name) returned a manifest that does not match \(selector): its digest is "
                        + "\(digest)",
                    remedy: "the server or a proxy returned the wrong content: report this to its operator")
            }
            return (try Manifest.read(bytes, type: type), digest, bytes)
        }
    }

    /// The cached document that the server has under a tag or digest; nil if it has to be downloaded.
    ///
    /// Docker Hub counts a GET of a manifest towards its pull limit, but not a HEAD. The HEAD is sent for a digest too,
    /// since it shows that the caller may read the manifest.
    private func cached(_ selector: String, at endpoint: RegistryEndpoint, _ blobs: BlobStore) async throws -> Document?
    {
        guard endpoint.isTrusted, let head = try await endpoint.head(reference.repository, selector),
            let bytes = try await blobs.cachedManifest(head.digest),
            // If the type contradicts the document, the response to the GET decides.
            let manifest = try? Manifest.read(bytes, type: head.type)
        else { return nil }
        return (manifest, head.digest, bytes)
    }

    /// Asks the servers in their order; what a mirror fails at, the next one is asked.
    private func first<T>(_ body: (RegistryEndpoint) async throws -> T) async throws -> T {
        for endpoint in endpoints.dropLast() {
            do { return try await body(endpoint) } catch let error where !(error is CancellationError) {
                // The registry itself has the last word.
                continue
            }
        }
        guard let last = endpoints.last else { throw CoveyError(.internalError, "a repository without a server") }
        return try await body(last)
    }
}
