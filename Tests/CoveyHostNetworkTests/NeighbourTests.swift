import CoveyModel
import CoveyNetwork
import CoveySystem
import Testing

@testable import CoveyHostNetwork

@Suite("Traffic that is not Covey's", .serialized)
struct NeighbourTests {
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

    private func namespace(behind link: String, of host: Host, _ address: String) async throws -> NetworkNamespace {
        let other = try await NetworkNamespace.make()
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
