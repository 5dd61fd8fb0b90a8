internal import CoveyClient
internal import CoveyHTTP
package import CoveyModel

/// Moves images between a builder and Covey, whose names are the ones that count.
package struct BuilderImages: Sendable {
    /// Keeps an image without a name in the builder, since a concurrent build may be about to import it.
    private static let outdated = "covey.invalid/outdated"
    private static let temporary = [outdated, ImageReceiver.repository]

    let client: CoveyClient
    let engine: BuilderEngine
    let report: @Sendable (String) async throws -> Void

    /// Imports a build's result unless Covey has it, and moves the names to it.
    @discardableResult
    package func collect(_ id: ContentDigest, as names: [ImageReference]) async throws -> Image {
        let known = try await client.images.list().filter { $0.contentKey == "\(id)" && $0.status.state == .ready }.min
        { $0.metadata.id < $1.metadata.id }
        var image = if let known { known } else { try await BuildImport(id: id, engine: engine, report: report).run() }
        for name in names.reversed() { image = try await client.images.assign(name.familiar, to: image) }
        return image
    }

    /// Drops the builder's names that mean something else in Covey, and loads the images that ``ImageMirror`` cannot serve.
    func reconcile(for text: String?) async throws {
        var local: [ImageReference: Image] = [:]
        for image in try await client.images.list() where image.status.state == .ready {
            if let name = try? ImageReference(image.metadata.name), name.digest == nil { local[name.withTag] = image }
        }
        for (name, id) in try await tags() where !Self.temporary.contains(name.familiarRepository) {
            if local[name]?.contentKey == "\(id)" {
                local[name] = nil
                continue
            }
            _ = try await ifFound {
                try await engine.call("POST /images/\(id)/tag?repo=\(Self.outdated)&tag=\(id.hex)")
                return try await engine.call("DELETE /images/\(name.familiar)")
            }
        }
        for (name, image) in local where name.registry != ImageMirror.registry {
            let isPullable =
                image.spec.isPulled && image.status.origin?.reference == name.canonical
                && !["localhost", "127."].contains(where: name.registry.hasPrefix)
            if text?.contains(name.repository) ?? !isPullable { try await load(image, as: name) }
        }
    }

    func removeOutdated() async throws {
        for (name, _) in try await tags() where Self.temporary.contains(name.familiarRepository) {
            _ = try await ifFound { try await engine.call("DELETE /images/\(name.familiar)?force=1") }
        }
        do { try await engine.call("POST /images/prune?filters=%7B%22until%22:%5B%2224h%22%5D%7D") } catch let error
            as CoveyError
            where error.code == .conflict
        {
            // A concurrent build is pruning.
        }
    }

    private func tags() async throws -> [(ImageReference, ContentDigest)] {
        try await (engine.call("GET /images/json").elements ?? []).flatMap {
            image -> [(ImageReference, ContentDigest)] in
            guard let id = ContentDigest(image["Id"]?.text ?? "") else { return [] }
            return (image["RepoTags"]?.elements ?? []).compactMap { try? ImageReference($0.text ?? "") }.map {
                ($0, id)
            }
        }
    }

    private func load(_ image: Image, as name: ImageReference) async throws {
        let id = "\(try await client.layered(image).metadata.id)"
        let result = try await engine.send("POST /images/load?quiet=1") { write in
            try await client.images.export(id, as: name.canonical, output: write)
        } read: { response, _ in
            try await response.json()
        }
        guard let reason = result["error"]?.text else { return }
        throw CoveyError(.failure, "the builder cannot load image \(name.familiar): \(reason)", remedy: Builder.logHint)
    }
}
