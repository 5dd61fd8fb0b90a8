import CoveyModel
import CoveyNetwork
import CoveySystem
import Glibc
import Testing

@testable import CoveyHostNetwork

@Suite("A VM's own egress policy covers other VMs") struct PeerPolicyTests {
    private static let rules = "10.1.0.3:80,[fd00:1::3]:80"

    private func reaches(_ from: Machine, _ address: String, _ port: UInt16, _ transport: TransportProtocol = .tcp)
        async -> Bool
    {
        let answer = try? await Client.connect(from: from.namespace, address, port, transport).ask("x")
        return answer != nil
    }

    private func makeNetwork(on host: Host) throws -> HostedNetwork {
        var network = try host.makeNetwork(1)
        network.filtersPeers = true
        return network
    }

    private func restricted(_ interface: HostedInterface, to text: String) throws -> HostedInterface {
        let policy = try #require(EgressPolicy(text))
        var interface = interface
        interface.egress = policy
        interface.peerPolicy = policy
        return interface
    }

    private func serve(_ machines: [Machine], on address: String = "0.0.0.0") async throws -> [Server] {
        var servers: [Server] = []
        for machine in machines {
            for port: UInt16 in [80, 81] {
                servers.append(try await Server(in: machine.namespace, port, on: address).start())
            }
        }
        return servers
    }

    @Test(
        "it reaches only what its rules allow, directly or through the gateway, and answers others",
        arguments: ["10.1.0.", "fd00:1::"], [TransportProtocol.tcp, .udp])
    func sameHost(prefix: String, transport: TransportProtocol) async throws {
        try await Host.with { host in
            let network = try makeNetwork(on: host)
            let interfaces = [
                try restricted(network.makeInterface(2), to: Self.rules), try network.makeInterface(3),
                try network.makeInterface(4),
            ]
            try await host.carry([network], interfaces)
            let agent = try await Machine(interfaces[0], network, on: host)
            let db = try await Machine(interfaces[1], network, on: host)
            let other = try await Machine(interfaces[2], network, on: host)
            let any = prefix.contains(":") ? "::" : "0.0.0.0"
            let dns = try await Server(in: host.namespace, 53, on: any).start()
            let servers = try await serve([agent, db, other], on: any) + [dns]
            defer { for server in servers { server.stop() } }

            #expect(await reaches(agent, prefix + "3", 80, transport))
            #expect(await !reaches(agent, prefix + "3", 81, transport))
            #expect(await !reaches(agent, prefix + "4", 80, transport))
            #expect(await reaches(agent, prefix + "1", 53, transport))
            #expect(await reaches(other, prefix + "2", 80, transport))
            #expect(await reaches(other, prefix + "3", 81, transport))
            let denied = try #require(try await host.network.figures()[interfaces[0].key]?.deniedPackets)
            #expect(denied >= 2)

            let isRouted = try await agent.namespace.run {
                try HostProgram(name: "ip", package: "iproute2")
                    .run(["route", "add", prefix + "4", "via", prefix + "1"]).isSuccess
            }
            try #require(isRouted)
            #expect(await !reaches(agent, prefix + "4", 80, transport))
        }
    }

    @Test("a published port leads only to a VM that the rules allow, and its own port stays open")
    func publishedPorts() async throws {
        try await Host.with { host in
            let network = try makeNetwork(on: host)
            let interfaces = [
                try restricted(network.makeInterface(2, ports: ["0.0.0.0:8082:80"]), to: Self.rules),
                try network.makeInterface(3, ports: ["0.0.0.0:8080:80", "0.0.0.0:8081:81"]),
            ]
            try await host.carry([network], interfaces)
            let agent = try await Machine(interfaces[0], network, on: host)
            let db = try await Machine(interfaces[1], network, on: host)
            let servers = try await serve([agent, db])
            defer { for server in servers { server.stop() } }
            #expect(await reaches(agent, Host.inside, 8080))
            #expect(await !reaches(agent, Host.inside, 8081))
            #expect(await reaches(db, Host.inside, 8082))
            #expect(try await Client.connect(from: host.world, Host.inside, 8082).ask("x") == "\(Host.outside) x")
        }
    }

    @Test("a new policy cuts the VM's connections, and keeps those that others have opened")
    func change() async throws {
        try await Host.with { host in
            let network = try makeNetwork(on: host)
            var interfaces = [try network.makeInterface(2), try network.makeInterface(3)]
            try await host.carry([network], interfaces)
            let agent = try await Machine(interfaces[0], network, on: host)
            let db = try await Machine(interfaces[1], network, on: host)
            let servers = try await serve([agent, db])
            defer { for server in servers { server.stop() } }
            let outbound = try await Client.connect(from: agent.namespace, "10.1.0.3", 80)
            let inbound = try await Client.connect(from: db.namespace, "10.1.0.2", 80)
            #expect(try await outbound.ask("x") == "10.1.0.2 x")

            interfaces[0] = try restricted(interfaces[0], to: "closed")
            try await host.carry([network], interfaces)
            let error = await #expect(throws: SystemError.self) { try await outbound.ask("x") }
            #expect(error?.errno == ECONNRESET)
            #expect(try await inbound.ask("x") == "10.1.0.3 x")

            interfaces[0] = try restricted(interfaces[0], to: Self.rules)
            try await host.carry([network], interfaces)
            #expect(await reaches(agent, "10.1.0.3", 80))
        }
    }

    @Test("a VM that ran without these rules gets them from the next daemon")
    func upgrade() async throws {
        try await Host.with { host in
            var network = try host.makeNetwork(1)
            var interfaces = [try network.makeInterface(2, egress: .closed), try network.makeInterface(3)]
            try await host.carry([network], interfaces)
            let agent = try await Machine(interfaces[0], network, on: host)
            let db = try await Machine(interfaces[1], network, on: host)
            let servers = try await serve([agent, db])
            defer { for server in servers { server.stop() } }
            #expect(await reaches(agent, "10.1.0.3", 80))
            let inbound = try await Client.connect(from: db.namespace, "10.1.0.2", 80)

            network.filtersPeers = true
            interfaces[0].peerPolicy = .closed
            #expect(try await host.restarted().apply(NetworkState(networks: [network], interfaces: interfaces)).isEmpty)
            #expect(await !reaches(agent, "10.1.0.3", 80))
            #expect(try await inbound.ask("x") == "10.1.0.3 x")
        }
    }

    @Test("the rules hold across the overlay and through cluster ports", arguments: [TransportProtocol.tcp, .udp])
    func overlay(transport: TransportProtocol) async throws {
        let addresses = ["198.51.100.1", "198.51.100.2"]
        try await Host.with { first in
            try await Host.with { second in
                try await first.namespace.run {
                    var netlink = try NetlinkSocket()
                    try netlink.perform(.newPair("peer0", "peer1", in: second.namespace.descriptor.raw), "peer0")
                    try netlink.setUp("peer0", addresses[0])
                }
                try await second.namespace.run {
                    var netlink = try NetlinkSocket()
                    try netlink.setUp("peer1", addresses[1])
                }
                let network = try makeNetwork(on: first)
                let interfaces = [
                    try restricted(network.makeInterface(2), to: Self.rules), try network.makeInterface(3),
                ]
                let hosts = [first, second]
                let nodes = try addresses.map { try #require(IPAddress($0)) }
                let relays = [ClusterPorts.Relay(.fresh()), ClusterPorts.Relay(.fresh())]
                let backends = try ["8080:80", "8081:81"].map { ports in
                    ClusterPorts.Backend(
                        port: try #require(PublishedPort("0.0.0.0:\(ports)/\(transport.rawValue)")),
                        network: network.id,
                        mac: interfaces[1].mac, address: .v4(interfaces[1].address), isSelected: true)
                }
                for (own, other) in [(0, 1), (1, 0)] {
                    let cluster = ClusterPorts(
                        relay: relays[own], peers: [relays[other]: nodes[other]], backends: backends)
                    let remote = Overlay.Remote(network: network.id, mac: interfaces[other].mac, node: nodes[other])
                    var state = NetworkState(networks: [network], interfaces: [interfaces[own]])
                    state.overlay = Overlay(
                        local: nodes[own], peers: [nodes[other]], remotes: [remote] + cluster.remotes)
                    state.clusterPorts = cluster
                    #expect(try await hosts[own].network.apply(state).isEmpty)
                }
                let agent = try await Machine(interfaces[0], network, on: first)
                let db = try await Machine(interfaces[1], network, on: second)
                let servers = try await serve([agent, db])
                defer { for server in servers { server.stop() } }
                #expect(await reaches(agent, "10.1.0.3", 80, transport))
                #expect(await !reaches(agent, "10.1.0.3", 81, transport))
                #expect(await reaches(agent, Host.inside, 8080, transport))
                #expect(await !reaches(agent, Host.inside, 8081, transport))
                #expect(await reaches(db, "10.1.0.2", 80, transport))
            }
        }
    }
}
