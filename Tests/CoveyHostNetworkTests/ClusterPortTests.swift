import CoveyModel
import CoveyNetwork
import CoveySystem
import Glibc
import Testing

@testable import CoveyHostNetwork

@Suite struct ClusterPortTests {
    /// Two hosts on one link, with a VM each.
    private struct Pair: Sendable {
        let hosts: [Host]
        let network: HostedNetwork
        let interfaces: [HostedInterface]
        let relays = [ClusterPorts.Relay(.fresh()), ClusterPorts.Relay(.fresh())]
        static let addresses = ["198.51.100.1", "198.51.100.2"]

        static func with(isolated: Bool = false, _ body: @escaping @Sendable (Pair) async throws -> Void) async throws {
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
                    let network = try first.makeNetwork(1, egress: .closed)
                    var interfaces = [try network.makeInterface(2), try network.makeInterface(3)]
                    interfaces[1].isIsolated = isolated
                    try await body(Pair(hosts: [first, second], network: network, interfaces: interfaces))
                }
            }
        }

        /// Gives both VMs the ports; those in `selected` get new connections.
        func carry(_ ports: [String], selected: [Int], absent: [Int] = [], draining: [Int] = []) async throws {
            let backends = try ports.map { try #require(PublishedPort($0)) }.flatMap { port in
                try interfaces.enumerated().filter { !absent.contains($0.offset) }.map { index, interface in
                    var backend = ClusterPorts.Backend(
                        port: port, network: network.id, mac: interface.mac,
                        address: port.place.isVersion6 ? .v6(try #require(interface.address6)) : .v4(interface.address),
                        isSelected: selected.contains(index))
                    backend.isDraining = draining.contains(index)
                    return backend
                }
            }
            let nodes = try Self.addresses.map { try #require(IPAddress($0)) }
            for (own, other) in [(0, 1), (1, 0)] {
                let cluster = ClusterPorts(relay: relays[own], peers: [relays[other]: nodes[other]], backends: backends)
                let remote = Overlay.Remote(network: network.id, mac: interfaces[other].mac, node: nodes[other])
                var state = NetworkState(networks: [network], interfaces: [interfaces[own]])
                state.overlay = Overlay(local: nodes[own], peers: [nodes[other]], remotes: [remote] + cluster.remotes)
                state.clusterPorts = backends.isEmpty ? nil : cluster
                #expect(try await hosts[own].network.apply(state).isEmpty)
            }
        }
    }

    private func ask(_ from: NetworkNamespace, _ address: String, _ port: UInt16, _ transport: TransportProtocol = .tcp)
        async throws -> String
    {
        try await Client.connect(from: from, address, port, transport).ask("x")
    }

    @Test("A node counts as alive only if a process closes the probe's connection")
    func liveness() async throws {
        let loopback = try #require(IPAddress("127.0.0.1"))
        let listener = try listenTCP(SocketEndpoint(loopback, port: 0))
        let node = NodeAddress(ip: loopback, port: try boundEndpoint(listener.raw).port)
        let socket = listener.raw
        async let answered = LivenessProbe(patience: .seconds(60)).answering([node])
        try await eventually("the probe connects") { try acceptTCP(socket) != nil }
        #expect(try await answered == [node])
        // The kernel still accepts connections, as it does for a frozen daemon.
        #expect(try await LivenessProbe(patience: .milliseconds(100)).answering([node]) == [])
        shutdown(listener.raw, Int32(SHUT_RDWR))
        #expect(try await LivenessProbe(patience: .seconds(60)).answering([node]) == [])
    }

    @Test("A flow that is answered between its listing and its deletion is kept")
    func lateAnswer() async throws {
        try await Pair.with { pair in
            let host = pair.hosts[0]
            try await pair.carry(["0.0.0.0:8080:80/udp"], selected: [1])
            let client = try await Client.connect(from: host.world, Host.inside, 8080, .udp)
            try await client.tell("x")
            func flow() async throws -> Flow? { try await host.flows().first { $0.destination.port == 8080 } }
            try await eventually("it is tracked") { try await flow() != nil }
            let listed = try #require(try await flow())
            try #require(!listed.isAnswered)
            let machine = try await Machine(pair.interfaces[1], pair.network, on: pair.hosts[1])
            _ = try await withServer(in: machine.namespace, 80) { _ in try await client.ask("x") }
            try await host.namespace.run { try ConntrackSocket().delete(listed) { !$0.isAnswered } }
            #expect(try await flow()?.isAnswered == true)
        }
    }

    @Test(
        "Every node forwards TCP and UDP, IPv4 and IPv6, and an open connection outlasts its VM's selection",
        arguments: [false, true])
    func forwarding(isolated: Bool) async throws {
        try await Pair.with(isolated: isolated) { pair in
            let ports = ["0.0.0.0:8080:80", "0.0.0.0:8080:80/udp", "[::]:8080:80", "9090:80"]
            try await pair.carry(ports, selected: [1])
            let machine = try await Machine(pair.interfaces[1], pair.network, on: pair.hosts[1])
            try await withServer(in: machine.namespace, 80, on: "fd00:1::3") { _ in
                for (host, relay) in zip(pair.hosts, pair.relays) {
                    let answer = try await ask(host.world, Host.inside6, 8080)
                    #expect(answer == "\(relay.address6) x")
                }
            }
            try await withServer(in: machine.namespace, 80) { _ in
                for (host, relay) in zip(pair.hosts, pair.relays) {
                    #expect(try await ask(host.world, Host.inside, 8080) == "\(relay.address) x")
                    #expect(try await ask(host.world, Host.inside, 8080, .udp) == "\(relay.address) x")
                    #expect(try await ask(host.namespace, "127.0.0.1", 9090) == "\(relay.address) x")
                    await #expect(throws: SystemError.self) { try await ask(host.world, Host.inside, 9090) }
                }
                let neighbour = try await Machine(pair.interfaces[0], pair.network, on: pair.hosts[0])
                let direct = try? await ask(neighbour.namespace, "10.1.0.3", 80)
                #expect(direct == (isolated ? nil : "\(neighbour.interface.address) x"))
                let open = try await Client.connect(from: pair.hosts[0].world, Host.inside, 8080)
                try await pair.carry(ports, selected: [])
                #expect(try await open.ask("y") == "\(pair.relays[0].address) y")
                let refusal = await #expect(throws: SystemError.self) {
                    try await ask(pair.hosts[0].world, Host.inside, 8080)
                }
                #expect(refusal?.isErrno(ECONNREFUSED) == true)
            }
            try await pair.carry([], selected: [])
            #expect(try await pair.hosts[0].output("ip", ["neighbour", "show", "nud", "permanent"]) == "")
        }
    }

    @Test("Selected VMs share the connections, and a bind address works on whichever host has it")
    func sharing() async throws {
        try await Pair.with { pair in
            let host = pair.hosts[0]
            try await pair.carry(["192.0.2.50:8080:80", "\(Host.outside):8081:80"], selected: [0, 1])
            let near = try await Machine(pair.interfaces[0], pair.network, on: host)
            let far = try await Machine(pair.interfaces[1], pair.network, on: pair.hosts[1])
            _ = try await host.output("ip", ["address", "add", "192.0.2.50/24", "dev", "up0"])
            try await pair.carry(["192.0.2.50:8080:80/udp", "\(Host.outside):8081:80"], selected: [0, 1])
            try await withServer(in: near.namespace, 80) { first in
                try await withServer(in: far.namespace, 80) { second in
                    try await eventually("both VMs have answered") {
                        _ = try await ask(host.world, "192.0.2.50", 8080, .udp)
                        return !first.texts.isEmpty && !second.texts.isEmpty
                    }
                }
            }
            // The address of another host is not captured.
            try await withServer(in: host.world, 8081) { _ in
                let answer = try await ask(host.namespace, Host.outside, 8081)
                #expect(answer == "\(Host.inside) x")
            }
        }
    }

    @Test("A UDP flow moves when its VM leaves the port or its selection, and TCP stays", arguments: [false, true])
    func leaving(isVersion6: Bool) async throws {
        try await Pair.with { pair in
            let host = pair.hosts[0]
            let bind = isVersion6 ? "[::]" : "0.0.0.0"
            let address = isVersion6 ? Host.inside6 : Host.inside
            let ports = ["\(bind):8080:80", "\(bind):8080:80/udp"]
            try await pair.carry([], selected: [])
            var machines: [Machine] = []
            var servers: [Server] = []
            defer { for server in servers { server.stop() } }
            for (interface, host) in zip(pair.interfaces, pair.hosts) {
                let machine = try await Machine(interface, pair.network, on: host)
                machines.append(machine)
                servers.append(try await Server(in: machine.namespace, 80, on: isVersion6 ? "::" : "0.0.0.0").start())
            }
            let client = try await Client.connect(from: host.world, address, 8080, .udp)
            try await eventually("nothing has the port") { await client.fails(with: ECONNREFUSED) }
            try await pair.carry(ports, selected: [1])
            try await client.reaches(servers[1])
            let connection = try await Client.connect(from: host.world, address, 8080)

            // A VM that joins takes no flow from another.
            try await pair.carry(ports, selected: [0, 1])
            #expect(try await host.flows().contains { $0.transport == .udp && $0.destination.port == 8080 })
            try await pair.carry(ports, selected: [0])
            try await client.reaches(servers[0])
            try await pair.carry(ports, selected: [1], absent: [0])
            try await client.reaches(servers[1])
            try await pair.carry(ports, selected: [], absent: [0], draining: [1])
            try await eventually("the port is closed") { await client.fails(with: ECONNREFUSED) }
            #expect(try await host.network.holders(ports.compactMap { PublishedPort($0) }).isEmpty)
            #expect(try await connection.ask("on").hasSuffix(" on"))

            try await pair.carry(ports, selected: [0], absent: [1])
            try await client.reaches(servers[0])
            let error = await #expect(throws: SystemError.self) { try await connection.ask("gone") }
            #expect(error?.errno == ECONNRESET)
            withExtendedLifetime(machines) {}
        }
    }

    @Test("A port that a process of a node uses is left to it, and reported there")
    func taken() async throws {
        try await Pair.with { pair in
            let host = pair.hosts[0]
            try await withServer(in: host.namespace, 8080) { _ in
                try await pair.carry(["0.0.0.0:8080:80"], selected: [1])
                let answer = try await ask(host.world, Host.inside, 8080)
                #expect(answer == "\(Host.outside) x")
                let problems = await host.network.facts().problems
                #expect(problems.contains { $0.hasPrefix("a cluster port is not forwarded here: port 8080/tcp") })
            }
        }
    }
}
