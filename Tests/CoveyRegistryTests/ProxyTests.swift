import CoveyModel
import CoveySystem
import FoundationEssentials
import Testing

@testable import CoveyRegistry

@Suite("Proxies", .timeLimit(.minutes(5)))
struct ProxyTests {
    private func proxy(_ address: String, _ variables: [String: String]) throws -> String? {
        let origin = try #require(URL(string: address).flatMap { HTTPOrigin($0) })
        return try ProxySettings { variables[$0] }.proxy(for: origin)?.description
    }

    private func puller(_ variables: [String: String], plainHTTP: Set<String> = []) throws -> Puller {
        var settings = quickSettings(plainHTTP: plainHTTP)
        settings.proxies = ProxySettings { variables[$0] }
        return try Puller(settings)
    }

    @Test("the scheme selects the variable, and upper case wins unless it is empty")
    func variables() throws {
        #expect(try proxy("https://r.test", ["HTTPS_PROXY": "a:1", "https_proxy": "b:2"]) == "a:1")
        #expect(try proxy("https://r.test", ["HTTPS_PROXY": "", "https_proxy": "http://u:p@b/"]) == "b:80")
        #expect(try proxy("https://r.test", ["HTTP_PROXY": "a:1"]) == nil)
        #expect(try proxy("http://r.test", ["HTTPS_PROXY": "a:1", "http_proxy": "socks5://b"]) == "b:1080")
    }

    private static let exceptions: [(String, String, Bool)] = [
        ("", "localhost:5000", true), ("", "127.0.0.2", true), ("", "[::1]:5000", true), ("", "r.test", false),
        ("*", "r.test", true), ("x, R.test", "r.test", true), ("r.test", "a.r.test", true),
        ("r.test", "other.test", false), (".r.test", "r.test", false), ("*.r.test", "a.r.test", true),
        ("r.test:5000", "r.test:5000", true), ("r.test:5000", "r.test", false), ("10.0.0.0/8", "10.1.2.3", true),
        ("10.0.0.0/8", "11.1.2.3", false), ("2.3", "10.1.2.3", false), ("[fd00::1]:443", "[fd00::1]", true),
        ("fd00::/8", "[fd00::1]", true),
    ]

    @Test("NO_PROXY matches domains, ports, addresses and CIDR blocks, and loopback is always direct")
    func noProxy() throws {
        for (list, host, isDirect) in Self.exceptions {
            let chosen = try proxy("https://\(host)", ["HTTPS_PROXY": "p:1", "no_proxy": list])
            #expect((chosen == nil) == isDirect, "\(host) with NO_PROXY=\(list)")
        }
    }

    @Test(
        "an unusable value is refused without showing its password",
        arguments: ["ftp://u:secret@p", "http://u:secret@", "u:secret@p:99999", "socks5://u:secret@p", "u:1/secret@p"])
    func invalid(_ value: String) throws {
        let error = try #require(throws: CoveyError.self) { try proxy("https://r.test", ["HTTPS_PROXY": value]) }
        #expect(error.code == .invalid && error.message.contains("HTTPS_PROXY"))
        #expect(!"\(error)".contains("secret"))
    }

    @Test("a pull is tunnelled, only the proxy sees its credentials, and a redirect chooses its own route")
    func tunnel() async throws {
        let storage = try FakeRegistry()
        // After CONNECT the same connection plays the registry.
        let registry = try FakeRegistry { request, answer in
            if request.method == "CONNECT" { return FakeServer.Answer() }
            guard request.path.contains("/blobs/") else { return answer }
            return FakeServer.Answer(status: 307, headers: ["Location": "http://\(storage.server.host)\(request.path)"])
        }
        let puller = try puller(["HTTP_PROXY": "ann:p%40ss@\(registry.server.host)"], plainHTTP: ["r.test:5000"])
        let tree = try await puller.pull("r.test:5000/a/b:1").tree
        #expect(try readFile("\(tree)/file").count == 300_000)
        #expect(try puller.stored().partial.isEmpty)
        #expect(storage.server.seen.count == 2)
        for request in registry.server.seen + storage.server.seen {
            let expected = request.path == "r.test:5000" ? "Basic YW5uOnBAc3M=" : nil
            #expect(request.headers["proxy-authorization"] == expected)
        }
    }

    @Test("a refusal names the proxy and the variable, and not the password", arguments: [403, 407])
    func refused(_ status: Int) async throws {
        let server = try FakeServer { _ in FakeServer.Answer(status: status) }
        let puller = try puller(["HTTPS_PROXY": "http://ann:secret@\(server.host)"])
        let error = try #require(await failure { _ = try await puller.pull("r.test/a/b:1") })
        #expect(server.seen.first?.path == "r.test:443")
        #expect("\(error)".contains("proxy \(server.host)") && !"\(error)".contains("secret"))
        #expect(error.remedy?.contains("HTTPS_PROXY") == true)
    }
}
