import CoveyModel
import CoveyStorage
import CoveySystem
import Testing

@testable import CoveyRegistry

/// A registry whose tag `1` is an index, and whose tag `single` is the index's amd64 manifest.
private struct IndexRegistry {
    /// Changing it changes the index but not the amd64 image, like a rebuild for another platform.
    let revision: Guarded<Int>
    let registry: FakeRegistry

    /// - Parameter head: Changes the responses to HEAD requests.
    init(head: @escaping @Sendable (inout FakeServer.Answer) -> Void = { _ in }) throws {
        let revision = Guarded(0)
        self.revision = revision
        registry = try FakeRegistry(layerSize: 100) { request, answer in
            guard request.path.contains("/manifests/") else { return answer }
            var answer = answer
            if request.path.hasSuffix("/1") {
                answer.headers["Content-Type"] = MediaType.index
                answer.body = Self.index(of: answer.body, revision: revision.use { $0 })
            }
            answer.headers["Docker-Content-Digest"] = FakeRegistry.digest(answer.body)
            if request.method == "HEAD" { head(&answer) }
            return answer
        }
    }

    private static func index(of manifest: [UInt8], revision: Int) -> [UInt8] {
        func entry(_ architecture: String, _ bytes: [UInt8]) -> String {
            """
            {"mediaType":"\(MediaType.manifest)","digest":"\(FakeRegistry.digest(bytes))","size":\(bytes.count),\
            "platform":{"architecture":"\(architecture)","os":"linux"}}
            """
        }
        let entries = "\(entry("arm64", Array("\(revision)".utf8))),\(entry("amd64", manifest))"
        return Array(#"{"schemaVersion":2,"mediaType":"\#(MediaType.index)","manifests":[\#(entries)]}"#.utf8)
    }

    var host: String { registry.server.host }

    func newPuller() throws -> Puller { try Puller(quickSettings(plainHTTP: [host])) }

    /// Pulls without unpacking. Returns the origin, and how many manifests were fetched with GET.
    @discardableResult
    func pull(_ puller: Puller, _ reference: String? = nil, reach: AddressPolicy? = nil) async throws -> (
        origin: ImageOrigin, gets: Int
    ) {
        let before = registry.server.seen.count
        let image = try await puller.images.pull(
            RegistryPull(reference: reference ?? registry.reference, reach: reach), into: puller.scratch.path,
            unless: { _ in true }, progress: { _, _, _, _ in })
        let requests = registry.server.seen.dropFirst(before)
        return (image.origin, requests.count { $0.method == "GET" && $0.path.contains("/manifests/") })
    }
}

@Suite("Cached manifests", .timeLimit(.minutes(5)))
struct ManifestCacheTests {
    private func cached(_ puller: Puller) throws -> [String] { try listFolder("\(puller.blobs)/manifests") }

    @Test("a pull of an unchanged image gets no manifest", arguments: ["index", "manifest", "digest"])
    func unchanged(_ kind: String) async throws {
        let server = try IndexRegistry()
        let puller = try server.newPuller()
        let selectors = ["index": ":1", "manifest": ":single", "digest": "@\(server.registry.manifestDigest)"]
        let reference = "\(server.host)/a/b" + (try #require(selectors[kind]))
        let first = try await server.pull(puller, reference)
        #expect(first.gets == (kind == "index" ? 2 : 1))
        #expect((first.origin.indexDigest != nil) == (kind == "index"))
        let second = try await server.pull(puller, reference)
        #expect(second.gets == 0)
        #expect(second.origin == first.origin)
    }

    @Test("a changed index is fetched once, and is cached as long as the image that it lists")
    func changedIndex() async throws {
        let server = try IndexRegistry()
        let puller = try server.newPuller()
        let old = try await server.pull(puller).origin
        server.revision.use { $0 += 1 }
        let changed = try await server.pull(puller)
        #expect(changed.gets == 1)
        #expect(changed.origin.indexDigest != old.indexDigest)
        // The content is the same, so the client keeps the old image and deletes the new one.
        _ = try await puller.images.collect(partial: true) { Set(old.blobs) }
        let again = try await server.pull(puller)
        #expect(again.gets == 0)
        #expect(again.origin == changed.origin)
        _ = try await puller.images.collect(partial: true) { [] }
        #expect(try cached(puller).isEmpty)
    }

    @Test("a tag that keeps changing does not fill the disk")
    func bounded() async throws {
        let server = try IndexRegistry()
        let puller = try server.newPuller()
        for revision in 1...ManifestCache.limit {
            server.revision.use { $0 = revision }
            try await server.pull(puller)
        }
        #expect(try cached(puller).count == 2)
        #expect(try await server.pull(puller).gets == 0)
    }

    @Test(
        "a registry that does not answer HEAD with a usable digest is asked with GET",
        arguments: ["no digest", "sha512", "wrong type", "404", "405", "503"])
    func fallback(_ fault: String) async throws {
        let server = try IndexRegistry { answer in
            switch fault {
            case "no digest": answer.headers["Docker-Content-Digest"] = nil
            case "sha512": answer.headers["Docker-Content-Digest"] = "sha512:" + String(repeating: "a", count: 128)
            case "wrong type": answer.headers["Content-Type"] = MediaType.dockerManifest
            case _: answer.status = Int(fault) ?? 0
            }
        }
        let puller = try server.newPuller()
        let first = try await server.pull(puller)
        let second = try await server.pull(puller)
        #expect(second.gets == 2)
        #expect(second.origin == first.origin)
    }

    @Test("damaged entries are fetched again and replaced")
    func damaged() async throws {
        let server = try IndexRegistry()
        let puller = try server.newPuller()
        try await server.pull(puller)
        for name in try cached(puller) {
            let path = "\(puller.blobs)/manifests/\(name)"
            try writeFileAtomically(path, try readFile(path) + [10])
        }
        #expect(try await server.pull(puller).gets == 2)
        #expect(try await server.pull(puller).gets == 0)
    }

    @Test("a cached manifest is not used if the registry denies access to it", arguments: [false, true])
    func denied(_ isPinned: Bool) async throws {
        let server = try IndexRegistry()
        let puller = try server.newPuller()
        let digest = try await server.pull(puller).origin.manifestDigest
        let denying = try FakeServer { _ in FakeServer.Answer(status: 403, headers: ["Docker-Content-Digest": digest]) }
        let pull = RegistryPull(reference: "\(denying.host)/a/b" + (isPinned ? "@\(digest)" : ":1"), plainHTTP: true)
        let error = await failure {
            _ = try await puller.images.pull(pull, into: puller.scratch.folder("tree")) { _, _, _, _ in }
        }
        #expect(error?.code == .denied)
        withExtendedLifetime(denying) {}
    }

    @Test("a restricted tenant uses the cache for a mirror, but not for a registry of its choice")
    func restricted() async throws {
        let server = try IndexRegistry()
        var settings = quickSettings(plainHTTP: [server.host])
        settings.mirrors = ["127.0.0.2": ["http://\(server.host)"]]
        let puller = try Puller(settings)
        let reach = try AddressPolicy(texts: ["127.0.0.1"])
        try await server.pull(puller)
        #expect(try await server.pull(puller, reach: reach).gets == 2)
        #expect(try await server.pull(puller, "127.0.0.2/a/b:1", reach: reach).gets == 0)
    }

    @Test("a restricted tenant uses the cache for Docker Hub")
    func dockerHub() async throws {
        let reach = try AddressPolicy(texts: ["127.0.0.1"])
        let isTrusted = try await HTTPSession.with { session in
            try RegistryRepository.endpoint(
                "docker.io", plainHTTP: false, credentials: nil, reach: reach, settings: quickSettings(),
                session: session
            ).isTrusted
        }
        #expect(isTrusted)
    }
}
