internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// A read-only registry on a builder's loopback, which serves the tenant's images as a mirror of Docker Hub.
///
/// The builder so fetches only the layers that a `FROM` needs, and nothing here reads Dockerfiles.
struct ImageMirror: Sendable {
    static let port: UInt16 = 5001
    /// dockerd has mirrors for no other.
    static let registry = "docker.io"

    let client: CoveyClient
    /// See ``Builder/pulls``.
    let pulls: @Sendable () -> Bool

    /// Serves while `body` runs.
    func serve(during body: @escaping @Sendable () async throws -> Void) async throws {
        let (active, changes) = (Guarded(0), Signal())
        try await untilFirst {
            try await body()
            // The requests of concurrent builds arrive here too.
            _ = try await changes.wait(.seconds(3600), "serving an image to the builder") {
                active.use { $0 == 0 ? true : nil }
            }
        } or: {
            try await client.streams.serve(Builder.name, at: .port(Self.port)) { connection, first in
                active.use { $0 += 1 }
                defer {
                    active.use { $0 -= 1 }
                    changes.notify()
                }
                // dockerd tries TLS first.
                guard first.first != 0x16 else { return }
                try await respond(to: MessageReader(first: first, connection.read), connection.write)
                try await connection.close()
            }
        }
    }

    private func respond(to request: MessageReader, _ write: @escaping ByteSink) async throws {
        func head(_ status: Int, _ length: Int64) async throws {
            try await write(ResponseHead.registry(status, length: length).encoded())
        }
        guard ["GET", "HEAD"].contains(request.method) else {
            return try await head(405, 0)
        }
        let path = try RequestTarget(request.target).path.filter { !$0.isEmpty }
        if path == ["v2"] { return try await head(200, 0) }
        guard let (image, digest) = try await find(path) else { return try await head(404, 0) }
        let id = "\(image.metadata.id)"
        let sendsBody = request.method == "GET"
        if let layer = image.status.origin?.layers.first(where: { $0.digest == digest }) {
            try await head(200, layer.size.bytes)
            if sendsBody { try await client.images.export(id, blob: digest, output: write) }
            return
        }
        let collected = Guarded([UInt8]())
        try await client.images.export(id, blob: digest) { part in collected.use { $0 += part } }
        let document = collected.use { $0 }
        let isDockers = JSONValue(bytes: document)?["mediaType"]?.text?.contains("docker") == true
        let type = isDockers ? "docker.distribution.manifest.v2" : "oci.image.manifest.v1"
        let response = ResponseHead.registry(
            200, length: Int64(document.count), ("Content-Type", "application/vnd.\(type)+json"),
            ("Docker-Content-Digest", "\(digest)"))
        try await write(response.encoded() + (sendsBody ? document : []))
    }

    /// The blob at `v2/REPOSITORY/manifests/SELECTOR` or `v2/REPOSITORY/blobs/DIGEST`, and an image that has it.
    private func find(_ path: [String]) async throws -> (Image, String)? {
        guard path.count >= 4, let selector = path.last else { return nil }
        if ContentDigest(selector) != nil {
            return try await client.images.list().first {
                $0.status.state == .ready && $0.status.origin?.blobs.contains(selector) == true
            }.map { ($0, selector) }
        }
        let repository: String = path.dropFirst().dropLast(2).joined(separator: "/")
        let reference: ImageReference = try ImageReference("\(repository):\(selector)")
        let name: String = reference.familiar
        guard var found = try await ifFound({ try await client.images.get(name) }), found.status.state == .ready else {
            return nil
        }
        if pulls(), found.spec.isPulled, found.status.origin?.reference == reference.canonical {
            do {
                found = try await client.images.update(reference, credentials: nil, progress: { _ in }).image
            } catch is CoveyError {
                // The builder then asks Docker Hub itself, and the build fails if that fails too.
                return nil
            }
        }
        let image = try await client.layered(found)
        return image.status.origin.map { (image, $0.manifestDigest) }
    }
}
