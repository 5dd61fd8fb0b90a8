import CoveyModel
import CoveyNetwork
import CoveySystem
import Testing

@testable import CoveyHostNetwork

@Suite struct SleepTests {
    private func carry(
        _ host: Host, _ network: HostedNetwork, running: [HostedInterface] = [], sleeping: [HostedInterface]
    ) async throws {
        var state = NetworkState(networks: [network], interfaces: running)
        state.sleepers = sleeping
        #expect(try await host.network.apply(state) == [])
    }

    @Test(
        "a connection to a sleeping VM asks for a wake, and succeeds afterwards",
        arguments: [("127.0.0.1", 8080, false), ("fd00:1::2", 80, false), ("10.1.0.2", 80, true)]
            as [(String, UInt16, Bool)])
    func wakes(address: String, port: UInt16, isNeighbour: Bool) async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let sleeper = try network.makeInterface(2, ports: ["8080:80"])
            let other = try network.makeInterface(3)
            try await carry(host, network, running: [other], sleeping: [sleeper])
            let neighbour = try await Machine(other, network, on: host)
            let source = isNeighbour ? neighbour.namespace : host.namespace
            async let reply = Client.connect(from: source, address, port).ask("x")

            let request = await host.network.wakeRequests.first { _ in true }
            #expect(request?.machine == sleeper.key.machine)
            #expect(request?.sender == (isNeighbour ? .neighbour(other.mac) : .routed))
            try await carry(host, network, running: [other, sleeper], sleeping: [sleeper])
            let machine = try await Machine(sleeper, network, on: host)
            let server = try await Server(in: machine.namespace, 80, on: address.contains(":") ? address : "0.0.0.0")
                .start()
            defer { server.stop() }
            try await carry(host, network, running: [other, sleeper], sleeping: [])
            #expect(try await reply.hasSuffix(" x"))
            withExtendedLifetime((machine, neighbour)) {}
        }
    }

    @Test("only TCP that opens a connection or has data is held, and for an isolated VM only what was routed")
    func frames() throws {
        let block = try #require(AddressBlock("10.1.0.0/24"))
        let network = HostedNetwork(id: .fresh(), tenant: "default", name: "net", spec: NetworkSpec(block: block))
        var sleeper = try network.makeInterface(2)
        sleeper.isIsolated = true
        let gateway = MACAddress(bits: 6 << 40)
        var table = SleeperTable()
        _ = table.update([sleeper], on: network.spec, routers: [gateway])
        func frame(flags: UInt8, data: Int = 0, from source: MACAddress = gateway, protocol number: UInt8 = 6)
            -> [UInt8]
        {
            var packet: [UInt8] = [
                0x45, 0, 0, UInt8(40 + data), 0, 0, 0x40, 0, 64, number, 0, 0, 10, 1, 0, 1, 10, 1, 0, 2,
            ]
            packet += [UInt8](repeating: 0, count: 12) + [0x50, flags] + [UInt8](repeating: 0, count: 6 + data)
            return Frame.ethernet(to: sleeper.mac, from: source, 0x0800, packet)
        }
        let held = [frame(flags: 0x02), frame(flags: 0x18, data: 1)]
        var ignored = [frame(flags: 0x10), frame(flags: 0x11), frame(flags: 0x14, data: 1), frame(flags: 0x12)]
        ignored += [frame(flags: 0x02, protocol: 17), frame(flags: 0x02, from: MACAddress(bits: 2 << 40))]
        ignored += (14..<54).map { Array(held[0].prefix($0)) }
        for bytes in held + ignored {
            let reaction = table.take(try #require(EthernetFrame(bytes)))
            #expect((reaction != nil) == held.contains(bytes), "\(bytes)")
        }
        #expect(table.update([], on: network.spec, routers: []) == [sleeper.key: held])
    }

    @Test("the senders to a watched VM are reported once, without DNS replies")
    func senders() async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            var interface = try network.makeInterface(2)
            interface.isWatched = true
            let watched = interface
            let other = try network.makeInterface(3)
            try await host.carry([network], [watched, other])
            let machine = try await Machine(watched, network, on: host)
            let neighbour = try await Machine(other, network, on: host)
            try await withServer(in: machine.namespace, 80) { server in
                try await Client.connect(from: host.namespace, "10.1.0.2", 80, .udp, binding: ("10.1.0.1", 53))
                    .reaches(server)
                #expect(try await host.network.takeSenders() == [:])
                try await Client.connect(from: host.namespace, "10.1.0.2", 80, .udp).reaches(server)
                try await Client.connect(from: neighbour.namespace, "10.1.0.2", 80, .udp).reaches(server)
                // This writes the whole firewall again.
                try await host.carry([network], [watched, other])
                #expect(
                    try await host.network.takeSenders() == [watched.key.machine: [.routed, .neighbour(other.mac)]])
                #expect(try await host.network.takeSenders() == [:])
            }
        }
    }

    @Test("the host's fingerprint changes only when its ruleset or a link of the daemon does")
    func fingerprint() async throws {
        try await Host.with { host in
            try await host.carry([try host.makeNetwork(1)], [])
            await host.network.settle()
            var last = try #require(await host.network.fingerprint())
            for change in ["nft flush ruleset", "ip link set $(ip -o link show type bridge | cut -d: -f2) down"] {
                #expect(await host.network.fingerprint() == last)
                _ = try await host.output("sh", ["-c", change])
                let next = try #require(await host.network.fingerprint())
                #expect(next != last, "\(change)")
                last = next
            }
        }
    }

    @Test("the former addresses of a stack's copy lead to its own VMs, and never leave its bridge")
    func formerAddresses() async throws {
        try await Host.with { host in
            let original = try host.makeNetwork(1)
            var copy = try host.makeNetwork(2)
            copy.spec.formerBlocks = [original.spec.block]
            let interfaces = [
                try original.makeInterface(2, ports: ["0.0.0.0:8080:80"]), try copy.makeInterface(2),
                try copy.makeInterface(3),
            ]
            try await host.carry([original, copy], interfaces)
            let production = try await Machine(interfaces[0], original, on: host)
            let database = try await Machine(interfaces[1], copy, on: host)
            let client = try await Machine(interfaces[2], copy, on: host)
            try await withServer(in: production.namespace, 80) { kept in
                // Without the former block on its link, the VM sends by way of the gateway.
                for (address, port) in [("10.1.0.2", 80), (Host.inside, 8080), ("10.1.0.1", 8080)] as [(String, UInt16)]
                {
                    await #expect(throws: SystemError.self) {
                        try await Client.connect(from: client.namespace, address, port)
                    }
                }
                for (machine, address) in [(database, "10.1.0.2"), (client, "10.1.0.3")] {
                    try await machine.namespace.run {
                        var netlink = try NetlinkSocket()
                        try netlink.add(address, to: "eth0")
                    }
                }
                try await withServer(in: database.namespace, 80) { _ in
                    let reply = try await Client.connect(from: client.namespace, "10.1.0.2", 80).ask("x")
                    #expect(reply == "10.1.0.3 x")
                }
                try await withServer(in: host.world, 80) { outside in
                    try await Client.connect(from: database.namespace, Host.outside, 80, .udp, binding: ("10.1.0.2", 0))
                        .tell("forged")
                    try await Client.connect(from: database.namespace, Host.outside, 80, .udp).reaches(outside)
                    #expect(!outside.texts.contains("forged"))
                }
                #expect(kept.texts.isEmpty)
            }
            #expect(try await !host.flows().contains { "\($0.source.address)".hasPrefix("10.1.0.") })
        }
    }
}
