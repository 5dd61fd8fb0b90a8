import CoveyModel
import CoveyNetwork
import CoveySystem
import Synchronization
import Testing

@testable import CoveyHostNetwork

@Suite("Traffic that is not Covey's", .serialized)
struct NeighbourTests {
    private static let ports = Atomic<UInt16>(1000)

    @Test(
        "the host forwards between its own links just what it did before, beside a network with IPv4 and IPv6",
        arguments: [nil, "net/ipv4/ip_forward", "links"])
    func forwarding(enabled: String?) async throws {
        try await Host.with { host in
            let lan = try await namespace(behind: "lan0", of: host, "198.51.100.2")
            try await host.namespace.run {
                var netlink = try NetlinkSocket()
                try netlink.setUp("lan0", "198.51.100.1")
                let links = ["lan0", "up0"].map { "net/ipv4/conf/\($0)/forwarding" }
                for key in enabled.map({ $0 == "links" ? links : [$0] }) ?? [] { try HostSetting(key).set("1") }
            }
            try await lan.run {
                var netlink = try NetlinkSocket()
                try netlink.perform(.newRoute(by: "198.51.100.1"), "default route")
            }
            try await host.world.run {
                let output = try HostProgram(name: "ip", package: "iproute2")
                    .run(["route", "add", "198.51.100.0/24", "via", Host.inside])
                #expect(output.isSuccess)
            }
            let network = try host.makeNetwork(1)
            let interface = try network.makeInterface(2)
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            try await withServer(in: host.world, 80) { server in
                let foreign = try await Client.connect(from: lan, Host.outside, 80, .udp)
                if enabled == nil {
                    await #expect(throws: SystemError.self) { try await foreign.ask("through") }
                    #expect(server.texts.isEmpty)
                } else {
                    #expect(try await foreign.ask("through") == "198.51.100.2 through")
                }
                let own = try await Client.connect(from: machine.namespace, Host.outside, 80, .udp)
                #expect(try await own.ask("out") == "192.0.2.1 out")
            }
        }
    }

    @Test("another program's bridge keeps switching on a host that did not forward")
    func bridge() async throws {
        try await Host.with { host in
            let first = try await namespace(behind: "port1", of: host, "198.51.100.2")
            let second = try await namespace(behind: "port2", of: host, "198.51.100.3")
            let commands = "link add br0 up type bridge\nlink set port1 master br0 up\nlink set port2 master br0 up\n"
            _ = try await host.output("ip", ["-batch", "-"], input: commands)
            try await host.carry([try host.makeNetwork(1)])
            try await withServer(in: second, 80) { _ in
                let client = try await Client.connect(from: first, "198.51.100.3", 80, .tcp)
                #expect(try await client.ask("across") == "198.51.100.2 across")
            }
        }
    }

    /// A namespace whose router is the host, on 198.51.N.0/24 and fd51:N::/64.
    private func lan(_ number: Int, of host: Host, isBridged: Bool = false) async throws -> NetworkNamespace {
        let lan = try await namespace(behind: "lan\(number)", of: host, "198.51.\(number).2")
        let link = isBridged ? "br\(number)" : "lan\(number)"
        if isBridged {
            let commands = "link add \(link) up type bridge\nlink set lan\(number) master \(link) up\n"
            _ = try await host.output("ip", ["-batch", "-"], input: commands)
        }
        try await host.namespace.run {
            var netlink = try NetlinkSocket()
            try HostSetting("net/ipv6/conf/\(link)/accept_dad").set("0")
            try netlink.setUp(link, "198.51.\(number).1", "fd51:\(number)::1")
        }
        try await lan.run {
            var netlink = try NetlinkSocket()
            try netlink.add("fd51:\(number)::2", to: "eth0")
            for router in ["198.51.\(number).1", "fd51:\(number)::1"] {
                try netlink.perform(.newRoute(by: router), "default route")
            }
        }
        return lan
    }

    /// Whether the host routes from a namespace to the outside, for IPv4 and for IPv6.
    private func routes(from lan: NetworkNamespace, _ host: Host) async throws -> [Bool] {
        var routed: [Bool] = []
        // A server that was stopped has its port for a moment longer.
        let port = Self.ports.add(1, ordering: .relaxed).newValue
        for (own, outside, any) in [(Host.inside, Host.outside, "0.0.0.0"), (Host.inside6, Host.outside6, "::")] {
            let servers = [
                try await Server(in: host.world, port, on: any).start(),
                try await Server(in: host.namespace, port, on: any).start(),
            ]
            defer { for server in servers { server.stop() } }
            // The first two resolve the neighbours, and the last two arrive after the one that is tested.
            let direct = try await Client.connect(from: lan, own, port, .udp)
            let onward = try await Client.connect(from: host.namespace, outside, port, .udp)
            try await direct.reaches(servers[1])
            try await onward.reaches(servers[0])
            try await Client.connect(from: lan, outside, port, .udp).tell("through")
            try await direct.reaches(servers[1])
            try await onward.reaches(servers[0])
            routed.append(servers[0].texts.contains("through"))
        }
        return routed
    }

    @Test("an idle host does not route, also after a flush, a restart or an uninstall", arguments: [false, true])
    func idle(isClustered: Bool) async throws {
        try await Host.with { host in
            let lan = try await lan(100, of: host)
            var idle = NetworkState()
            if isClustered { idle.overlay = Overlay(local: try #require(IPAddress(Host.inside))) }
            try await host.carry([try host.makeNetwork(1)])
            _ = try await host.network.apply(idle)
            #expect(try await routes(from: lan, host) == [false, false])
            for daemon in [host.network, host.restarted()] {
                _ = try await host.output("nft", ["flush", "ruleset"])
                #expect(try await routes(from: lan, host) == [true, true])
                _ = try await daemon.apply(idle)
                #expect(try await routes(from: lan, host) == [false, false])
                await daemon.settle()
            }
            try await host.restarted().uninstall()
            #expect(try await routes(from: lan, host) == [false, false])
        }
    }

    @Test("a link that appears later is not routed, unless it is a bridge such as Docker's") func later() async throws {
        try await Host.with { host in
            try await host.carry([try host.makeNetwork(1)])
            #expect(try await routes(from: lan(100, of: host), host) == [false, false])
            #expect(try await routes(from: lan(101, of: host, isBridged: true), host) == [true, true])
        }
    }

    private func namespace(behind link: String, of host: Host, _ address: String) async throws -> NetworkNamespace {
        let other = try await NetworkNamespace.withDefaults()
        try await host.namespace.run {
            var netlink = try NetlinkSocket()
            try netlink.perform(.newPair(link, "eth0", in: other.descriptor.raw), link)
        }
        try await other.run {
            var netlink = try NetlinkSocket()
            try netlink.setUp("eth0", address)
        }
        return other
    }
}
