import CoveyModel
import CoveyNetwork
import CoveySystem
import Glibc
import Testing

@testable import CoveyHostNetwork

@Suite("Open flows when published ports change") struct PortChangeTests {
    @Test(
        "One UDP socket follows a port to its first VM, another guest port, another VM, and over a stop",
        arguments: [("127.0.0.1", "127.0.0.1"), ("0.0.0.0", Host.inside), ("[::]", Host.inside6)])
    func follows(bind: String, address: String) async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let all = [try network.makeInterface(2), try network.makeInterface(3)]
            try await host.carry([network], all)
            let first = try await Machine(all[0], network, on: host)
            let second = try await Machine(all[1], network, on: host)
            let any = bind == "[::]" ? "::" : "0.0.0.0"
            let servers = [
                try await Server(in: first.namespace, 80, on: any).start(),
                try await Server(in: first.namespace, 81, on: any).start(),
                try await Server(in: second.namespace, 80, on: any).start(),
            ]
            defer { for server in servers { server.stop() } }
            let place = bind == address ? host.namespace : host.world
            let client = try await Client.connect(from: place, address, 5000, .udp)
            try await eventually("nothing has the port") { await client.fails(with: ECONNREFUSED) }

            try await host.carry([network], [try all[0].publishing("\(bind):5000:80/udp", "\(bind):5000:80"), all[1]])
            try await client.reaches(servers[0])
            let connection = try await Client.connect(from: place, address, 5000)
            try await host.carry([network], [try all[0].publishing("\(bind):5000:81/udp", "\(bind):5000:81"), all[1]])
            try await client.reaches(servers[1])
            let moved = try all[1].publishing("\(bind):5000:80/udp", "\(bind):5000:80")
            try await host.carry([network], [all[0], moved])
            try await client.reaches(servers[2])
            try await host.carry([network], [all[0]])
            try await eventually("the port is closed") { await client.fails(with: ECONNREFUSED) }
            try await host.carry([network], [all[0], moved])
            try await client.reaches(servers[2])
            #expect(try await connection.ask("on").hasSuffix(" on"))
            withExtendedLifetime((first, second)) {}
        }
    }

    @Test("A VM that keeps sending from a port does not keep the packets for the port's next VM")
    func formerOwner() async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let all = [try network.makeInterface(2), try network.makeInterface(3)]
            let port = "0.0.0.0:5000:5000/udp"
            try await host.carry([network], [try all[0].publishing(port), all[1]])
            let first = try await Machine(all[0], network, on: host)
            let second = try await Machine(all[1], network, on: host)
            let old = try await Client.connect(
                from: first.namespace, Host.outside, 6000, .udp, binding: ("0.0.0.0", 5000))
            let peer = try await Client.connect(
                from: host.world, Host.inside, 5000, .udp, binding: (Host.outside, 6000))
            try await old.tell("hello")
            #expect(try await peer.hear() == "hello", "a VM sends from its own port")

            try await host.carry([network], [all[0], try all[1].publishing(port)])
            try await eventually("it sends from another port") { await old.fails(with: ECONNREFUSED) }
            try await withServer(in: second.namespace, 5000) { try await peer.reaches($0) }
            withExtendedLifetime((first, second)) {}
        }
    }

    @Test("Flows that began while the ruleset was flushed work after the repair") func flushed() async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let interface = try network.makeInterface(2, ports: ["0.0.0.0:5000:80/udp"])
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            _ = try await host.output("nft", ["-f", "-"], input: "flush ruleset\n" + Self.foreignRules)
            let inbound = try await Client.connect(from: host.world, Host.inside, 5000, .udp)
            let outbound = try await Client.connect(from: machine.namespace, Host.outside, 80, .udp)
            try await withServer(in: host.world, 80) { server in
                try await inbound.tell("early")
                try await outbound.reaches(server)
                try await host.carry([network], [interface])
                #expect(try await outbound.ask("out") == "\(Host.inside) out")
            }
            try await withServer(in: machine.namespace, 80) { try await inbound.reaches($0) }
            withExtendedLifetime(machine) {}
        }
    }

    private static let foreignRules = """
        table ip foreign {
        chain arriving { type nat hook prerouting priority -110; udp dport 7000 redirect to :80; }
        }

        """

    @Test("Other programs' flows are never deleted, and an uninstall leaves none of Covey's") func foreign()
        async throws
    {
        try await Host.with { host in
            _ = try await host.output("nft", ["-f", "-"], input: Self.foreignRules)
            let network = try host.makeNetwork(1)
            let interface = try network.makeInterface(2, ports: ["0.0.0.0:5000:80/udp", "0.0.0.0:7000:80/udp"])
            // To the same port on another host, to a port that another program translates, and to a service.
            let clients = [
                try await Client.connect(from: host.namespace, Host.outside, 5000, .udp),
                try await Client.connect(from: host.world, Host.inside, 7000, .udp),
                try await Client.connect(from: host.world, Host.inside, 5001, .udp),
            ]
            for client in clients { try await client.tell("x") }
            func destinations() async throws -> Set<String> {
                Set(try await host.flows().filter { $0.transport == .udp }.map(\.destination).map { "\($0)" })
            }
            try await eventually("all are tracked") { try await destinations().count == clients.count }
            let before = try await destinations()
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            try await withServer(in: machine.namespace, 80) {
                try await Client.connect(from: host.world, Host.inside, 5000, .udp).reaches($0)
            }
            #expect(try await destinations().isStrictSuperset(of: before))
            try await host.network.uninstall()
            #expect(try await destinations() == before)
            withExtendedLifetime(machine) {}
        }
    }
}
