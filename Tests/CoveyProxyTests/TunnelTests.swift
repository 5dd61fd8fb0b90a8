import CoveyModel
import CoveyNetwork
import NIOCore
import NIOEmbedded
import Testing

@testable import CoveyProxy

@Suite("Tunnels through the guests' HTTP proxy") struct TunnelTests {
    private func route(_ policy: String, _ entrance: Route.Entrance) throws -> Route {
        var machine = ProxiedMachine()
        machine.headers = [HeaderRule(host: try HostPattern(checking: "api.example"), name: "A", value: "b")]
        return Route(
            machine: machine, policy: try #require(EgressPolicy(policy)), address: IPAddress("192.0.2.1"), port: 3128,
            entrance: entrance, forwardProxy: ForwardProxy(url: "http://ann:x@Proxy.example:3128/"))
    }

    @Test("a VM whose rules do not name the proxy reaches only what they allow behind it")
    func rules() throws {
        let outer = try route("api.example:443,https://scoped.example/v1/*,198.51.100.0/24:22", .forward)
        for greeting in [Greeting.other, .tls("api.example"), .tls(nil), .malformed, .http2] {
            #expect(outer.treatment(of: greeting) == .deny)
        }
        let reached = [
            ("api.example", 443), ("198.51.100.1", 22), ("api.example", 22), ("198.51.100.1", 443), ("x", 443),
        ]
        #expect(reached.map { outer.through(to: $0, port: UInt16($1)) != nil } == [true, true, false, false, false])
        let greetings = [Greeting.tls("api.example"), .tls("scoped.example"), .tls("other.example"), .other]
        let named = try #require(outer.through(to: "api.example", port: 443))
        #expect(greetings.map(named.treatment) == [.read, .read, .deny, .pass])
        let scoped = try #require(outer.through(to: "scoped.example", port: 443))
        #expect(greetings.map(scoped.treatment) == [.deny, .read, .deny, .deny])
    }

    @Test("behind a proxy that a VM may reach, only HTTP to a secret's host is read")
    func allowed() throws {
        for outer in [try route("open", .general), try route("proxy.example", .general), try route("closed", .host)] {
            #expect(outer.treatment(of: .http) == .pass)
            let inner = try #require(outer.through(to: "api.example", port: 443))
            let greetings = [Greeting.tls("api.example"), .tls("api.example", protocols: ["mqtt"]), .tls("x")]
            #expect(greetings.map(inner.treatment) == [.read, .pass, .pass])
        }
        #expect(try route("http://proxy.example:3128", .scoped).through(to: "api.example", port: 443) == nil)
    }

    @Test("a tunnel opens only with the proxy's own status, however its response is split")
    func responses() throws {
        let fake = "HTTP/1.1 200 OK\r\n\r\n"
        let cases: [String: TunnelWatch.Outcome] = [
            fake: .opened, "HTTP/1.0 403 No\r\n\r\n" + fake: .refused(status: 403, hasEnded: false),
            "HTTP/1.1 407 Who\r\nContent-Length: \(fake.utf8.count)\r\n\r\n" + fake: .refused(
                status: 407, hasEnded: true),
        ]
        for (text, expected) in cases {
            for size in [1, 1000] {
                var outcomes: [TunnelWatch.Outcome] = []
                let channel = EmbeddedChannel(handler: TunnelWatch(isRepeat: false) { outcomes.append($0) })
                var rest = ByteBuffer(string: text)
                while rest.readableBytes > 0, let part = rest.readSlice(length: min(size, rest.readableBytes)) {
                    try channel.writeInbound(part)
                }
                var passed = ""
                while let part = try channel.readInbound(as: ByteBuffer.self) { passed += String(buffer: part) }
                #expect(outcomes == [expected] && passed == text)
            }
        }
    }
}
