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

    /// The structure of firewalld's filter chains. 1.3 enters a zone by goto; 2.3 by a jump and the zone's verdict.
    private static func firewalld(version: Int, bridges: String, zone: String?) -> String {
        let chains = ["input", "forward"].map { hook in
            func enter(_ zone: String, _ match: String = "") -> String {
                let verdict = zone == "trusted" ? "accept" : "reject with icmpx admin-prohibited"
                let target = "\(hook)_\(zone)"
                return version == 1 ? "\(match) goto \(target)" : "\(match) jump \(target); \(match) \(verdict)"
            }
            let targets = version == 1 ? ["accept", "reject with icmpx admin-prohibited"] : ["", ""]
            return """
                chain \(hook)_trusted { \(targets[0])
                }
                chain \(hook)_public { \(hook == "input" ? "tcp dport 22 accept" : "")
                \(targets[1])
                }
                chain \(hook)_zones { \(zone.map { enter($0, "iifname \"\(bridges)*\"") } ?? "")
                \(enter("public"))
                }
                chain \(hook) { type filter hook \(hook) priority 10; policy accept
                ct state established,related accept; ct status dnat accept; iifname "lo" accept; ct state invalid drop
                jump \(hook)_zones; reject with icmpx admin-prohibited
                }
                """
        }
        return "add table inet firewalld\ndelete table inet firewalld\ntable inet firewalld {\n"
            + chains.joined(separator: "\n") + "\n}\n"
    }

    @Test("firewalld is reported until the bridges are in a zone that lets VM traffic pass", arguments: [1, 2])
    func firewalld(version: Int) async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let interface = try network.makeInterface(2)
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            let firewall = HostFirewall(instance: host.instance, directory: host.folder)
            let bridges = host.names.bridgePrefix
            #expect(try await host.namespace.run { try firewall.isBlockedByFirewalld() } == nil)
            for zone in [nil, "public", "trusted"] {
                let rules = Self.firewalld(version: version, bridges: bridges, zone: zone)
                _ = try await host.output("nft", ["-f", "-"], input: rules)
                #expect(try await host.namespace.run { try firewall.isBlockedByFirewalld() } == (zone != "trusted"))
                #expect(try await host.namespace.run { try firewall.nativeProblems() } == [])
            }
            for (namespace, address, port) in [
                (host.world, Host.outside, UInt16(80)), (host.namespace, "10.1.0.1", 53),
            ] {
                try await withServer(in: namespace, port, on: "0.0.0.0") { _ in
                    let client = try await Client.connect(from: machine.namespace, address, port, .tcp)
                    #expect(try await client.ask("hello").hasSuffix(" hello"))
                }
            }
            let change = "--zone=trusted --change-interface=\(bridges)+"
            #expect(
                firewall.firewalldRemedy == "sudo firewall-cmd \(change) && sudo firewall-cmd --permanent \(change)")
        }
    }

    @Test("a native chain is reported if its default verdict denies VM traffic, whatever its policy")
    func nativeChains() async throws {
        try await Host.with { host in
            let ours = "iifname \"\(host.names.bridgePrefix)*\""
            let dns = "\(ours) meta l4proto { tcp, udp } th dport 53 accept"
            let byRule = "ends in a reject or drop"
            let cases: [(hook: String, rules: String, cause: String?)] = [
                ("forward", "reject", byRule),
                ("forward", "counter log drop comment \"last\"", byRule),
                ("forward", "jump refuse", byRule),
                ("forward", "drop; \(ours) accept", byRule),
                ("forward", "\(ours) accept; o\(ours.dropFirst()) accept; reject", nil),
                ("forward", "tcp dport 25 reject; limit rate 1/second drop", nil),
                ("forward", "policy drop; goto empty; accept", "drops by default"),
                ("forward", "policy drop; jump empty; accept", nil),
                ("input", "\(dns); reject", byRule),
                ("input", "\(dns); \(ours) ct status dnat accept; reject", nil),
            ]
            let firewall = HostFirewall(instance: host.instance, directory: host.folder)
            for (hook, rules, cause) in cases {
                let table = """
                    flush ruleset
                    table inet own {
                    chain empty { }
                    chain refuse { meta l4proto tcp reject with tcp reset; reject; }
                    chain base { type filter hook \(hook) priority 0; \(rules); }
                    }

                    """
                _ = try await host.output("nft", ["-f", "-"], input: table)
                let problems = try await host.namespace.run { try firewall.nativeProblems() }
                let expected = cause.map { ["nftables chain inet own base \($0)"] } ?? []
                #expect(problems.map { String($0.prefix { $0 != "," }) } == expected, "\(rules)")
            }
        }
    }

    @Test("a comment does not hide an iptables rule that denies everything")
    func commentedRule() async throws {
        try await Host.with { host in
            let rules = """
                *filter
                -A INPUT -m comment --comment "not -j DROP" -p tcp --dport 25 -j DROP
                -A FORWARD -m comment --comment "the \\"last one\\"" -j DROP
                COMMIT

                """
            _ = try await host.output("iptables-nft-restore", ["-w"], input: rules)
            let firewall = HostFirewall(instance: host.instance, directory: host.folder)
            #expect(try await host.namespace.run { try firewall.blockingChains() } == ["iptables-nft FORWARD"])
        }
    }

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
