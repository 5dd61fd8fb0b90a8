package import CoveyModel
internal import CoveySystem

extension RegistryImages {
    /// Uploads the blobs that the registry lacks, and then the manifest, which moves the tag.
    package func push(_ origin: ImageOrigin, to target: RegistryPull, _ credentials: RegistryCredentials?) async throws
    {
        let reference = try ImageReference(target.reference)
        let digests = origin.blobs.compactMap { ContentDigest($0) }
        guard let first = digests.first else { throw CoveyError(.corrupt, "the image has no manifest") }
        blobs.mark(digests)
        defer { blobs.unmark(digests) }
        let (files, manifest) = try await pool.run { _ in
            (try settings.authorities(for: reference.registry), try readFile(blobs.path(first), limit: Manifest.limit))
        }
        var limits = settings.transfer
        limits.commit = .seconds(600)
        try await HTTPSession.with(limits: limits, trusting: files, proxies: settings.proxies) { session in
            let endpoint = try RegistryRepository.endpoint(
                reference.registry, plainHTTP: target.plainHTTP, credentials: credentials, reach: target.reach,
                settings: settings, session: session)
            do {
                for digest in digests.dropFirst() {
                    let content = BlobContent(path: blobs.path(digest), pool: pool)
                    let size = try await pool.run { _ in try FileFacts(content.path).size }
                    try await endpoint.upload(content, size: size, as: digest, to: reference.repository)
                }
                try await endpoint.upload(manifest: manifest, as: reference)
            } catch let failure as TransferFailure { throw failure.coveyError }
        }
    }
}
