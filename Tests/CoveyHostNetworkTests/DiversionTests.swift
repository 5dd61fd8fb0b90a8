import CoveyModel
import CoveyNetwork
import CoveySystem
import Testing

@testable import CoveyHostNetwork

@Suite("What the firewall diverts to the egress proxy") struct DiversionTests {
    @Test("only allowed connections reach the proxy, and none goes around it", arguments: [false, true])
    func divert(isVersion6: Bool) async throws {
        let outside = isVersion6 ? Host.outside6 : Host.outside
        let uplink = isVersion6 ? Host.inside6 : Host.inside
        let any = isVersion6 ? "::" : "0.0.0.0"
        try await Host.with { host in
            let network = try host.makeNetwork(1, reachesHost: true)
            var routing = ProxyRouting(ProxyPorts(general: 9001, scoped: 9002, forward: 9003, host: 9004))
            routing.forwardPort = 3128
            var state = NetworkState(networks: [network], interfaces: [try network.makeInterface(2)])
            state.proxy = routing
            func set(_ policy: String, ports: [UInt16]?) async throws {
                state.interfaces[0].egress = EgressPolicy(policy)
                state.interfaces[0].proxiedPorts = ports
                #expect(try await host.network.apply(state).isEmpty)
            }
            try await set("open", ports: [443])
            let machine = try await Machine(state.interfaces[0], network, on: host)
            var servers: [Server] = []
            defer { for server in servers { server.stop() } }
            for (namespace, port) in [
                (host.world, 80), (host.world, 443), (host.namespace, 9001), (host.namespace, 9002),
                (host.namespace, 9003), (host.namespace, 9004),
            ] {
                servers.append(try await Server(in: namespace, UInt16(port), on: any).start())
            }
            var ownPort: UInt16 = 4000
            /// The port that a connection arrives at; nil if it is refused.
            func arrival(_ port: UInt16, at address: String? = nil) async throws -> UInt16? {
                ownPort += 1
                let client = try? await Client.connect(
                    from: machine.namespace, address ?? outside, port, binding: (any, ownPort))
                return client == nil ? nil : try await host.flows().first { $0.source.port == ownPort }?.target.port
            }
            #expect(
                try await [arrival(443), arrival(80), arrival(9001, at: uplink), arrival(443, at: uplink)] == [
                    9001, 80, nil, nil,
                ])

            try await set("open,!\(outside)", ports: [443, 3128])
            #expect(try await [arrival(443), arrival(80), arrival(3128, at: uplink)] == [nil, nil, 9004])
            try await set("open,!0.0.0.0/0,!::/0,\(outside)", ports: [443])
            #expect(try await [arrival(443), arrival(80), arrival(3128, at: uplink)] == [9001, 80, nil])

            let open = try await Client.connect(from: machine.namespace, outside, 443)
            try await set("192.0.2.0/24:443,[2001:db8::/32]:443", ports: [80, 443])
            #expect(try await [arrival(443), arrival(80)] == [9001, nil])
            #expect(try await open.ask("on").hasSuffix(" on"))

            try await set("a.example:80,https://b.example/v1/*", ports: [])
            await #expect(throws: SystemError.self) { try await open.ask("cut") }
            let address = try #require(IPAddress(outside))
            let key = state.interfaces[0].key
            var scoped = EgressOpening(
                key: key, addresses: [address], ports: 443...443, transport: .tcp, duration: .seconds(600))
            scoped.isScoped = true
            try await host.network.note("a.example", [address], for: key)
            try await host.network.open([
                scoped, EgressOpening(key: key, addresses: [address], ports: 80...80, duration: .seconds(600)),
            ])
            #expect(try await [arrival(80), arrival(443), arrival(3128)] == [9001, 9002, 9003])

            let tunnel = try await Client.connect(from: machine.namespace, outside, 3128)
            state.proxy = ProxyRouting(ProxyPorts(general: 9005, scoped: 9006))
            state.proxy?.draining = [routing.ports]
            try await set("a.example:80,c.example", ports: [])
            #expect(try await tunnel.ask("on").hasSuffix(" on"), "a replaced proxy keeps its connections")

            state.proxy = nil
            try await set("a.example:80,https://b.example/v1/*", ports: [])
            #expect(try await [arrival(80), arrival(443)] == [nil, nil])
            let refused = await host.network.takeRecords()[key.machine]?.map(\.attempt) ?? []
            #expect(refused.contains(ConnectionAttempt("tcp", .denied, name: "a.example", address: address, port: 80)))

            state.proxy = routing
            state.networks[0].reach = AddressPolicy()
            try await set("open", ports: [443])
            #expect(try await [arrival(443), arrival(443, at: isVersion6 ? "fd77::1" : "10.200.0.1")] == [9001, nil])

            state.interfaces = [try network.makeInterface(2)]
            try await set("open", ports: nil)
            #expect(await host.network.takeRecords().isEmpty, "the next owner of an address inherits no entries")
        }
    }
}
