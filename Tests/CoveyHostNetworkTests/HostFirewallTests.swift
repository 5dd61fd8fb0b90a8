import CoveyModel
import CoveyNetwork
import CoveySystem
import Glibc
import Testing

@testable import CoveyHostNetwork

@Suite struct HostFirewallTests {
    /// A forward policy like Docker's with an administrator's rule, and an input chain that ends in a reject.
    private static let rules = """
        *filter
        :INPUT ACCEPT [0:0]
        :FORWARD DROP [0:0]
        :DOCKER-USER - [0:0]
        -A INPUT -p 58 -j ACCEPT
        -A INPUT -j REJECT
        -A FORWARD -j DOCKER-USER
        -A DOCKER-USER -p tcp --dport 25 -j REJECT --reject-with tcp-reset
        COMMIT

        """

    @Test(
        "exceptions need consent, keep explicit rules in force, return after a reload, and are removed by uninstall",
        arguments: ["iptables-nft", "ip6tables-nft", "iptables-legacy", "ip6tables-legacy"])
    func exceptions(_ binary: String) async throws {
        try await Host.with { host in
            let (outside, gateway, wildcard) =
                binary.hasPrefix("ip6") ? (Host.outside6, "fd00:1::1", "::") : (Host.outside, "10.1.0.1", "0.0.0.0")
            _ = try await host.output("\(binary)-restore", ["-w"], input: Self.rules)
            let before = try await host.output(binary, ["-w", "-S"])
            let network = try host.makeNetwork(1)
            let interface = try network.makeInterface(2)
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            let firewall = HostFirewall(instance: host.instance, directory: host.folder)
            let blocking = try await host.namespace.run { try firewall.blockingChains() }
            #expect(blocking.sorted() == ["\(binary) FORWARD", "\(binary) INPUT"])
            #expect(try await host.output(binary, ["-w", "-S"]) == before)

            try await host.namespace.run { try firewall.allow() }
            let allowed = try await host.output(binary, ["-w", "-S"])
            #expect(try await host.namespace.run { try firewall.blockingChains() } == [])
            for (namespace, address, port) in [(host.world, outside, UInt16(80)), (host.namespace, gateway, 53)] {
                try await withServer(in: namespace, port, on: wildcard) { _ in
                    for transport in [TransportProtocol.tcp, .udp] {
                        let client = try await Client.connect(from: machine.namespace, address, port, transport)
                        #expect(try await client.ask("hello").hasSuffix(" hello"))
                    }
                }
            }
            try await withServer(in: host.world, 25, on: wildcard) { _ in
                let error = await #expect(throws: SystemError.self) {
                    _ = try await Client.connect(from: machine.namespace, outside, 25)
                }
                #expect(error?.errno == ECONNREFUSED)
            }

            _ = try await host.output("\(binary)-restore", ["-w"], input: Self.rules)
            for _ in 0..<2 { try await host.carry([network], [interface]) }
            #expect(try await host.output(binary, ["-w", "-S"]) == allowed)

            try await host.network.uninstall()
            try await host.carry([network])
            #expect(try await host.output(binary, ["-w", "-S"]) == before)
        }
    }
}
