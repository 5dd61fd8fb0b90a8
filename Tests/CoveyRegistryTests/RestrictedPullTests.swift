import CoveyModel
import CoveyStorage
import CoveySystem
import FoundationEssentials
import Synchronization
import Testing

@testable import CoveyRegistry

@Suite("Pulls of restricted tenants", .timeLimit(.minutes(5)))
struct RestrictedPullTests {
    private let policy: AddressPolicy
    private let forbidden: FakeServer

    init() throws {
        policy = try AddressPolicy(texts: ["127.0.0.1", "127.0.0.3"])
        forbidden = try FakeServer(lastByte: 2) { _ in FakeServer.Answer(body: Array(#"{"token":"secret"}"#.utf8)) }
    }

    private func expectDenied(_ error: CoveyError?, sourceLocation: SourceLocation = #_sourceLocation) {
        #expect(
            error?.code == .denied && error?.retryable == false, "\(String(describing: error))",
            sourceLocation: sourceLocation)
        #expect(error?.remedy?.contains("covey tenant set TENANT --allow CIDR") == true, sourceLocation: sourceLocation)
        #expect(forbidden.connections == 0, sourceLocation: sourceLocation)
    }

    /// Sends one request, with `addresses` as the DNS responses in turn. The last one repeats.
    private func send(
        _ url: String, addresses: [[String]], proxy: String? = nil, trusting: [String] = []
    ) async throws -> Int {
        let lookups = Mutex(addresses)
        let filter = AddressFilter(resolve: { _ in
            lookups.withLock { $0.count > 1 ? $0.removeFirst() : $0[0] }.compactMap { IPAddress($0) }
        })
        let session = try HTTPSession(
            limits: quickSettings().transfer, trusting: trusting,
            proxies: ProxySettings { $0 == "HTTP_PROXY" ? proxy : nil }, filter: filter)
        do {
            let status = try await session.send(HTTPRequest(url: try #require(URL(string: url)), reach: policy)).status
            try await session.shutdown()
            return status
        } catch {
            try await session.shutdown()
            throw error
        }
    }

    @Test(
        "a forbidden registry is not contacted, however its address is written",
        arguments: ["127.0.0.2", "127.2", "0x7f.0.0.2"])
    func registry(_ name: String) async throws {
        let host = "\(name):\(forbidden.port)"
        let puller = try Puller(quickSettings(plainHTTP: [host]))
        expectDenied(await failure { _ = try await puller.pull("\(host)/a/b:1", reach: policy) })
        let login = RegistryCredentials(user: "ann", password: "x")
        expectDenied(await failure { try await puller.access.check(host, plainHTTP: true, reach: policy, login) })
    }

    @Test(
        "a redirect to a forbidden address is not followed or retried", arguments: ["/manifests/", "/blobs/"],
        ["127.0.0.2", "[::ffff:127.0.0.2]"])
    func redirect(_ path: String, _ name: String) async throws {
        let location = "http://\(name):\(forbidden.port)/x"
        let registry = try FakeRegistry { request, answer in
            request.path.contains(path) ? FakeServer.Answer(status: 307, headers: ["Location": location]) : answer
        }
        let puller = try Puller(quickSettings(plainHTTP: [registry.server.host]))
        expectDenied(await failure { _ = try await puller.pull(registry.reference, reach: policy) })
        #expect(registry.server.seen.count { $0.path.contains(path) } == 1)
        #expect(try puller.stored().partial.isEmpty)
    }

    @Test("a forbidden token service is contacted only for an unrestricted caller")
    func realm() async throws {
        let challenge = #"Bearer realm="http://\#(forbidden.host)/token""#
        let registry = try FakeRegistry { request, answer in
            request.headers["authorization"] == nil
                ? FakeServer.Answer(status: 401, headers: ["WWW-Authenticate": challenge]) : answer
        }
        let host = registry.server.host
        let puller = try Puller(quickSettings(plainHTTP: [host]))
        expectDenied(await failure { _ = try await puller.pull(registry.reference, reach: policy) })
        let login = RegistryCredentials(user: "ann", password: "x")
        expectDenied(await failure { try await puller.access.check(host, plainHTTP: true, reach: policy, login) })
        _ = try await puller.pull(registry.reference, into: "unrestricted")
        #expect(forbidden.connections > 0)
    }

    @Test("the connection goes to the checked address, and each request checks again")
    func rebinding() async throws {
        let location = "http://LocalHost:\(forbidden.port)/x"
        let server = try FakeServer(lastByte: 3) { _ in FakeServer.Answer(status: 307, headers: ["Location": location])
        }
        let host = "LocalHost:\(server.port)"
        expectDenied(
            await failure {
                _ = try await send("http://\(host)/", addresses: [["127.0.0.2", "127.0.0.3"], ["127.0.0.2"]])
            })
        #expect(server.seen.map { $0.headers["host"] } == [host])
    }

    @Test("TLS works with a pinned address")
    func tls() async throws {
        var options = DockerRegistry.Options()
        options.tls = true
        let registry = try await DockerRegistry.start(options)
        let (port, authority) = (registry.host.drop { $0 != ":" }, try #require(registry.authority))
        #expect(
            try await send("https://localhost\(port)/v2/", addresses: [["127.0.0.1"]], trusting: [authority]) == 200)
        withExtendedLifetime(registry) {}
    }

    @Test("the host's own public address is forbidden")
    func ownAddress() async throws {
        #expect(try HostAddresses.local().contains(try #require(IPAddress("127.0.0.1"))))
        let (own, other) = (try #require(IPAddress("192.0.2.1")), try #require(IPAddress("192.0.2.2")))
        let url = try #require(URL(string: "https://r.test/"))
        let routes = try await AddressFilter(resolve: { _ in [own, other] }, local: { [own] })
            .routes(to: url, through: nil, policy, limit: .seconds(60))
        #expect(routes == [.pinned(host: "r.test", other)])
    }

    @Test("a proxy at a private address is used, unless the name has a forbidden address here")
    func proxy() async throws {
        let url = "http://r.test:5000/"
        expectDenied(
            await failure { _ = try await send(url, addresses: [["127.0.0.1", "127.0.0.2"]], proxy: forbidden.host) })
        let proxy = try FakeServer(lastByte: 2) { _ in FakeServer.Answer() }
        for addresses in [[], ["127.0.0.1"]] {
            #expect(try await send(url, addresses: [addresses], proxy: proxy.host) == 200)
        }
    }

    @Test("a configured mirror at a private address is used")
    func mirror() async throws {
        let mirror = try FakeRegistry()
        var settings = quickSettings(plainHTTP: [forbidden.host])
        settings.mirrors = [forbidden.host: ["http://\(mirror.server.host)"]]
        let puller = try Puller(settings)
        let tree = try await puller.pull("\(forbidden.host)/a/b:1", reach: AddressPolicy()).tree
        #expect(try readFile("\(tree)/file").count == 300_000)
        #expect(forbidden.connections == 0)
    }

    @Test("a redirect to an impossible port is an error")
    func port() async throws {
        let server = try FakeServer { _ in
            FakeServer.Answer(status: 307, headers: ["Location": "http://127.0.0.1:99999/"])
        }
        #expect(
            await failure { _ = try await send("http://\(server.host)/", addresses: [["127.0.0.1"]]) }?.code == .failure
        )
    }

    @Test("a manifest cannot name its way to a stored or partly downloaded blob", arguments: [false, true])
    func foreignBlob(_ isPartial: Bool) async throws {
        let owner = try FakeRegistry()
        let layer = owner.layerDigest
        // This registry knows the digest, and has only the layer's last byte.
        let other = try FakeRegistry { request, answer in
            request.path.hasSuffix(layer) && answer.status != 206 ? FakeServer.Answer(status: 404) : answer
        }
        let puller = try Puller(quickSettings(plainHTTP: [owner.server.host, other.server.host]))
        _ = try await puller.pull(owner.reference, into: "owner", reach: policy)
        if isPartial {
            try removeFile("\(puller.blobs)/sha256/\(layer.dropFirst(7))")
            try writeFileAtomically("\(puller.blobs)/partial/\(layer.dropFirst(7))", Array(owner.layer.dropLast()))
        }
        #expect(await failure { _ = try await puller.pull(other.reference, reach: policy) }?.code == .notFound)
        #expect(try listFolder("\(puller.scratch.path)/tree").isEmpty)
        #expect(other.server.seen.count { $0.path.contains("/blobs/") } == 2, "the configuration is downloaded too")
        _ = try await puller.pull(other.reference, into: "unrestricted")
    }

    @Test("an archive must contain every blob, also one that is stored")
    func archive() async throws {
        let registry = try FakeRegistry()
        let puller = try Puller(quickSettings(plainHTTP: [registry.server.host]))
        let image = try await puller.pull(registry.reference).image.origin
        let digests = [image.manifestDigest, image.configurationDigest, registry.layerDigest].map { $0.dropFirst(7) }
        let blobs = try digests.map { try readFile("\(puller.blobs)/sha256/\($0)") }
        let index =
            #"{"manifests":[{"mediaType":"\#(MediaType.manifest)","digest":"\#(image.manifestDigest)","size":\#(blobs[0].count)}]}"#
        for missing in 0...3 {
            var tar = TarBytes()
            tar.add("index.json", Array(index.utf8))
            for number in 0..<3 where number != missing { tar.add("blobs/sha256/\(digests[number])", blobs[number]) }
            let file = "\(puller.scratch.path)/image.tar"
            try writeFileAtomically(file, tar.finished)
            let tree = try puller.scratch.folder("import\(missing)")
            let error = await failure {
                _ = try await puller.images.take(archive: file, name: "image.tar", into: tree) { _, _, _, _ in }
            }
            #expect(error?.code == (missing < 3 ? .corrupt : nil))
        }
    }
}
