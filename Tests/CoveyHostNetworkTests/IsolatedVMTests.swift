import CoveyModel
import CoveyNetwork
import CoveySystem
import Testing

@testable import CoveyHostNetwork

@Suite struct IsolatedVMTests {
    private func ask(_ from: NetworkNamespace, _ address: String, _ port: UInt16 = 80) async -> String? {
        try? await Client.connect(from: from, address, port).ask("x")
    }

    private func addRoute(_ machine: Machine, to address: String, via gateway: String) async throws {
        let isAdded = try await machine.namespace.run {
            try HostProgram(name: "ip", package: "iproute2").run(["route", "add", address, "via", gateway]).isSuccess
        }
        try #require(isAdded)
    }

    @Test(
        "an isolated VM and its neighbour do not reach each other, directly or through the gateway",
        arguments: ["10.1.0.", "fd00:1::"], [false, true])
    func neighbour(prefix: String, usesGateway: Bool) async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            var interfaces = [try network.makeInterface(2), try network.makeInterface(3)]
            interfaces[0].isIsolated = true
            try await host.carry([network], interfaces)
            let isolated = try await Machine(interfaces[0], network, on: host)
            let other = try await Machine(interfaces[1], network, on: host)
            if usesGateway {
                try await addRoute(isolated, to: prefix + "3", via: prefix + "1")
                try await addRoute(other, to: prefix + "2", via: prefix + "1")
            }
            try await withServer(in: isolated.namespace, 80, on: prefix + "2") { _ in
                try await withServer(in: other.namespace, 80, on: prefix + "3") { _ in
                    #expect(await ask(isolated.namespace, prefix + "3") == nil)
                    #expect(await ask(other.namespace, prefix + "2") == nil)
                    #expect(await ask(host.namespace, prefix + "2") == "\(prefix)1 x")
                    #expect(await ask(host.namespace, prefix + "3") == "\(prefix)1 x")
                }
            }
            let denied = try #require(try await host.network.figures()[interfaces[0].key]?.deniedPackets)
            #expect(denied > 0 || !usesGateway)
        }
    }

    @Test("it keeps its egress and its published ports")
    func outside() async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            var interface = try network.makeInterface(2).publishing("0.0.0.0:8080:80")
            interface.isIsolated = true
            try await host.carry([network], [interface])
            let machine = try await Machine(interface, network, on: host)
            try await withServer(in: host.world, 80) { _ in
                #expect(await ask(machine.namespace, Host.outside) == "\(Host.inside) x")
            }
            try await withServer(in: machine.namespace, 80) { _ in
                #expect(await ask(host.world, Host.inside, 8080) == "\(Host.outside) x")
            }
        }
    }
}
