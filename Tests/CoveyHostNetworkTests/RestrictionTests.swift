import CoveyModel
import CoveyNetwork
import CoveySystem
import Testing

@testable import CoveyHostNetwork

@Suite("The networks of a restricted tenant")
struct RestrictionTests {
    /// Addresses of the test's own outside namespace.
    private static let inside = ["10.200.0.1", "169.254.7.7", "192.168.7.7", "100.64.7.7", "fd77::1"]

    @Test("reach public addresses and allowed blocks only, whatever their egress policy says")
    func reach() async throws {
        try await Host.with { host in
            try await host.world.run {
                var netlink = try NetlinkSocket()
                for address in Self.inside { try netlink.add(address, to: "out0") }
            }
            var network = try host.makeNetwork(1, egress: try #require(EgressPolicy("0.0.0.0/0,::/0")))
            let interface = try network.makeInterface(2)
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            func reached() async -> [String] {
                var reached: [String] = []
                for address in [Host.outside] + Self.inside {
                    let port: UInt16 = address.contains(":") ? 81 : 80
                    if (try? await Client.connect(from: machine.namespace, address, port)) != nil {
                        reached.append(address)
                    }
                }
                return reached
            }
            let servers = [
                try await Server(in: host.world, 80).start(), try await Server(in: host.world, 81, on: "::").start(),
            ]
            defer { for server in servers { server.stop() } }
            #expect(await reached() == [Host.outside] + Self.inside)
            let steps: [([String]?, [String])] = [
                ([], []), (["192.168.0.0/16", "fd77::1"], ["192.168.7.7", "fd77::1"]), (["all"], Self.inside),
                (nil, Self.inside),
            ]
            for (allowed, expected) in steps {
                network.reach = try allowed.map { try AddressPolicy(texts: $0) }
                try await host.carry([network], [interface])
                #expect(await reached() == [Host.outside] + expected, "\(allowed as Any)")
            }
        }
    }

    @Test("are not told who holds a port")
    func holder() async throws {
        try await Host.with { host in
            var network = try host.makeNetwork(1)
            network.reach = AddressPolicy()
            let state = NetworkState(
                networks: [network], interfaces: [try network.makeInterface(2, ports: ["8080:80"])])
            try await withServer(in: host.namespace, 8080) { _ in
                let messages = try await host.network.apply(state).map(\.error.message)
                #expect(messages == ["port 8080/tcp on 127.0.0.1 is held by another process or VM"])
            }
        }
    }
}
