import CoveyModel
import CoveyNetwork
import CoveySystem
import Glibc
import Testing

@testable import CoveyHostNetwork

@Suite("Open flows when egress changes") struct EgressChangeTests {
    enum Change: CaseIterable { case vm, network, tenant, whileDown }

    private func expectReset(_ client: Client, at place: SourceLocation = #_sourceLocation) async {
        let error = await #expect(throws: SystemError.self, sourceLocation: place) { try await client.ask("cut") }
        #expect(error?.errno == ECONNRESET, sourceLocation: place)
    }

    private func expectOpen(_ clients: Client..., at place: SourceLocation = #_sourceLocation) async throws {
        for client in clients { #expect(try await client.ask("on").hasSuffix(" on"), sourceLocation: place) }
    }

    @Test(
        "A policy cuts the flows that it denies in both directions, and leaves inbound and allowed ones",
        arguments: Change.allCases, [false, true])
    func cut(change: Change, isVersion6: Bool) async throws {
        // The denied address is private, and all are in the test's own namespaces.
        let denied = isVersion6 ? "fd77::1" : "10.200.0.1"
        let allowed = isVersion6 ? Host.outside6 : Host.outside
        let uplink = isVersion6 ? Host.inside6 : Host.inside
        let any = isVersion6 ? "::" : "0.0.0.0"
        try await Host.with { host in
            try await host.world.run {
                var netlink = try NetlinkSocket()
                try netlink.add(denied, to: "out0")
            }
            var network = try host.makeNetwork(1)
            var interface = try network.makeInterface(2, ports: ["0.0.0.0:8080:80", "[::]:8080:80"])
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            let servers = [
                try await Server(in: host.world, 80, on: any).start(),
                try await Server(in: machine.namespace, 80, on: any).start(),
            ]
            defer { for server in servers { server.stop() } }
            let doomed = try await Client.connect(from: machine.namespace, denied, 80)
            let kept = try await Client.connect(from: machine.namespace, allowed, 80)
            let inbound = try await Client.connect(from: host.world, uplink, 8080, binding: (denied, 4002))
            let upload = try await Client.connect(from: machine.namespace, denied, 4001, .udp, binding: (any, 4000))
            let download = try await Client.connect(from: host.world, uplink, 4000, .udp, binding: (denied, 4001))
            try await upload.tell("up")
            #expect(try await download.hear() == "up")
            try await download.tell("down")
            #expect(try await upload.hear() == "down")
            try await expectOpen(doomed, kept, inbound)

            let policy = try #require(EgressPolicy("192.0.2.0/24:80/tcp,[2001:db8::/32]:80/tcp"))
            switch change {
            case .vm, .whileDown: interface.egress = policy
            case .network: network.spec.egress = policy
            case .tenant: network.reach = AddressPolicy()
            }
            // The first daemon of this test still holds the ports, and connections need none.
            if change == .whileDown { interface.ports = [] }
            let daemon = change == .whileDown ? host.restarted() : host.network
            #expect(try await daemon.apply(NetworkState(networks: [network], interfaces: [interface])).isEmpty)

            await expectReset(doomed)
            try await expectOpen(kept, inbound)
            try await eventually("the host refuses what the peer sends") { await download.fails(with: ECONNREFUSED) }
            try await eventually("the firewall refuses what the VM sends") {
                await upload.fails(with: isVersion6 ? EACCES : EHOSTUNREACH)
            }
            await daemon.settle()
        }
    }

    /// A VM with a connection to each of two addresses, under a policy that allows both.
    private struct Connected: Sendable {
        let host: Host
        let network: HostedNetwork
        let interface: HostedInterface
        let first: Client
        let second: Client

        /// - Parameter names: What the VM has resolved to the two addresses; nil leaves no record.
        static func with(_ policy: String, names: [String]?, _ body: @Sendable (Connected) async throws -> Void)
            async throws
        {
            try await Host.with { host in
                let network = try host.makeNetwork(1)
                let egress: EgressPolicy = try #require(EgressPolicy(policy))
                let interface = try network.makeInterface(2, egress: egress)
                try await host.carry([network], [interface])
                let machine = try await Machine(interface, network, on: host)
                let addresses = try [Host.outside, Host.second].map { try #require(IPAddress($0)) }
                for (name, address) in zip(names ?? [], addresses) {
                    try await host.network.note(name, [address], for: interface.key)
                }
                try await host.network.open([
                    EgressOpening(key: interface.key, addresses: addresses, ports: 80...80, duration: .seconds(60))
                ])
                try await withServer(in: host.world, 80) { _ in
                    try await body(
                        Connected(
                            host: host, network: network, interface: interface,
                            first: try await Client.connect(from: machine.namespace, Host.outside, 80),
                            second: try await Client.connect(from: machine.namespace, Host.second, 80)))
                }
                withExtendedLifetime(machine) {}
            }
        }

        func set(_ policy: String, by daemon: HostNetwork? = nil) async throws {
            let egress: EgressPolicy = try #require(EgressPolicy(policy))
            let changed = interface.with(egress: egress)
            let daemon = daemon ?? host.network
            #expect(try await daemon.apply(NetworkState(networks: [network], interfaces: [changed])).isEmpty)
            await daemon.settle()
        }
    }

    @Test("A flow lasts for as long as a rule covers its name, past its answer's expiry and over a restart")
    func names() async throws {
        try await Connected.with("*.example.com:80", names: ["a.example.com", "b.example.com"]) { vm in
            _ = try await vm.host.output("nft", ["flush", "set", "inet", vm.host.names.table, "o4_any_80_80"])
            for policy in ["*.example.com:80", "a.example.com:80,b.example.com"] {
                try await vm.set(policy)
                try await expectOpen(vm.first, vm.second)
            }
            let next = vm.host.restarted()
            try await vm.set("a.example.com:80,c.example.com:80,*.b.example.com", by: next)
            try await expectOpen(vm.first)
            await expectReset(vm.second)
            try await vm.set("a.example.com:443,a.example.com:80/udp", by: next)
            await expectReset(vm.first)
        }
    }

    @Test("Name rules that replace an open policy keep only the flows to those names") func fromOpen() async throws {
        try await Connected.with("open", names: ["a.example.com"]) { vm in
            try await vm.set("a.example.com,b.example.com", by: vm.host.restarted())
            try await expectOpen(vm.first)
            await expectReset(vm.second)
        }
    }

    @Test("Flows of an earlier release, whose names are unknown, last until a name rule is removed")
    func adopted() async throws {
        try await Connected.with("a.example.com:80", names: nil) { vm in
            try removeFile("\(vm.host.folder)/network-flows.jsonl")
            let next = vm.host.restarted()
            for policy in ["a.example.com:80", "a.example.com:80,b.example.com:80"] {
                try await vm.set(policy, by: next)
                try await expectOpen(vm.first, vm.second)
            }
            try await vm.set("b.example.com:80,\(Host.outside)", by: next)
            try await expectOpen(vm.first)
            await expectReset(vm.second)
        }
    }

    @Test("Many other answers and a torn journal do not cost a flow its name") func manyAnswers() async throws {
        try await Connected.with("*.example.com:80", names: ["a.example.com", "b.example.com"]) { vm in
            let journal = "\(vm.host.folder)/network-flows.jsonl"
            for round in 0..<10 {
                let addresses = (0..<400).map { IPAddress.v4(IPv4Address(bits: 0x0AC8_0000 + $0)) }
                try await vm.host.network.note("\(round).example.com", addresses, for: vm.interface.key)
                try await vm.set("*.example.com:80")
            }
            let bytes = try readFile(journal)
            #expect(bytes.count { $0 == UInt8(ascii: "\n") } <= 3 * FlowHistory.answerLimit)
            try writeFileAtomically(journal, bytes + Array("{\"mach".utf8))
            try await vm.set("a.example.com:80", by: vm.host.restarted())
            try await expectOpen(vm.first)
            await expectReset(vm.second)
        }
    }

    @Test("Connections to the host and to other networks end when they are no longer allowed")
    func inside() async throws {
        try await Host.with { host in
            var near = try host.makeNetwork(1, isolated: false, reachesHost: true)
            let far = try host.makeNetwork(2, isolated: false)
            var interfaces = [try near.makeInterface(2), try far.makeInterface(2)]
            try await host.carry([near, far], interfaces)
            let first = try await Machine(interfaces[0], near, on: host)
            let second = try await Machine(interfaces[1], far, on: host)
            var servers: [Server] = []
            defer { for server in servers { server.stop() } }
            for namespace in [host.namespace, first.namespace, second.namespace] {
                servers.append(try await Server(in: namespace, 80).start())
            }
            let toHost = try await Client.connect(from: first.namespace, "10.1.0.1", 80)
            let fromHost = try await Client.connect(from: host.namespace, "10.1.0.2", 80)
            let toFar = try await Client.connect(from: first.namespace, "10.2.0.2", 80)
            let fromFar = try await Client.connect(from: second.namespace, "10.1.0.2", 80)

            interfaces[0].egress = .closed
            try await host.carry([near, far], interfaces)
            await expectReset(toFar)
            try await expectOpen(toHost, fromHost, fromFar)
            near.spec.reachesHost = false
            near.spec.isolated = true
            try await host.carry([near, far], interfaces)
            await expectReset(toHost)
            await expectReset(fromFar)
            try await expectOpen(fromHost)
            withExtendedLifetime((first, second)) {}
        }
    }

    @Test(
        "A VM that returns continues its connections; another with its address inherits none", arguments: [false, true])
    func reuse(restarts: Bool) async throws {
        try await Connected.with("open", names: nil) { vm in
            try await vm.host.carry([vm.network])
            try await vm.host.carry([vm.network])
            try await vm.set("open")
            try await expectOpen(vm.first)
            let daemon = restarts ? vm.host.restarted() : vm.host.network
            let heir = try vm.network.makeInterface(2)
            #expect(try await daemon.apply(NetworkState(networks: [vm.network], interfaces: [heir])).isEmpty)
            #expect(try await vm.host.flows().allSatisfy { $0.source.address != .v4(heir.address) })
            await daemon.settle()
        }
    }
}
