import CoveyModel
import CoveyNetwork
import Testing

@testable import CoveyNode

@Suite struct PeerNameTests {
    private static let time = Timestamp(milliseconds: 1_700_000_000_000)
    private let networkID = NetworkID(time: PeerNameTests.time, random: (1, 1))

    private func interface(_ name: String, _ number: UInt32, aliases: [String] = []) -> HostedInterface {
        HostedInterface(
            key: InterfaceKey(machine: MachineID(time: Self.time, random: (UInt64(number), 0)), index: 0), name: name,
            tenant: "team", network: networkID, mac: MACAddress(bits: UInt64(number)),
            address: IPv4Address(bits: 0x0A01_0000 | number), owner: 0, aliases: aliases)
    }

    private func peerPolicy(_ egress: String?, db: UInt32 = 3, isDefault: Bool = true) throws -> String? {
        let spec = NetworkSpec(block: try #require(AddressBlock("10.1.0.0/24")), egress: .closed)
        var network = HostedNetwork(id: networkID, tenant: "team", name: "net", spec: spec)
        network.filtersPeers = isDefault
        var agent = interface("agent", 2)
        agent.egress = egress.flatMap { EgressPolicy($0) }
        let peers = [interface("db", db, aliases: ["postgres"]), interface("api-1", 4), interface("api-2", 5)]
        var state = NetworkState(networks: [network], interfaces: [agent])
        PeerPolicies.apply(to: &state, services: [peers[1].key.machine: "api", peers[2].key.machine: "api"]) { peers }
        return state.interfaces[0].peerPolicy?.description
    }

    @Test("a rule with the name of a VM, an alias or a service allows their present addresses")
    func names() throws {
        for name in ["db.vm", "db.team.vm", "postgres", "postgres.vm"] {
            #expect(try peerPolicy("\(name):5432,example.com") == "10.1.0.3/32:5432")
        }
        #expect(try peerPolicy("db.vm", db: 9) == "10.1.0.9/32")
        #expect(try peerPolicy("api.vm:80/tcp") == "10.1.0.4/32:80/tcp,10.1.0.5/32:80/tcp")
        #expect(try peerPolicy("*.vm") == "10.1.0.3/32,10.1.0.4/32,10.1.0.5/32")
        #expect(try peerPolicy("db.other.vm,example.com") == "closed")
    }

    @Test("only a VM's own policy covers other VMs, and only on the default network")
    func scope() throws {
        #expect(try peerPolicy("closed") == "closed")
        #expect(try peerPolicy("open,!10.0.0.0/8") == "open,!10.0.0.0/8")
        #expect(try peerPolicy("open,!203.0.113.0/24") == nil)
        #expect(try peerPolicy("open") == nil)
        #expect(try peerPolicy(nil) == nil)
        #expect(try peerPolicy("closed", isDefault: false) == nil)
    }

    @Test("a URL rule with a VM's name is refused, and a stored one allows nothing")
    func urlRules() throws {
        let policy = try #require(EgressPolicy("http://db.vm/health"))
        #expect(throws: CoveyError.self) { try policy.check() }
        #expect(try peerPolicy("http://db.vm/health") == "closed")
    }
}
