import CoveyClient
import CoveyModel
import CoveyNetwork
import CoveyRepositories
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(5))) struct RequestNameTests {
    @Test("an image name that begins with a digit is checked like any other")
    func imageNames() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            for name in ["1 b!", "1/..", "1" + String(repeating: "a", count: 255)] {
                let error = await failure { try await cluster.local { try await $0.images.tag("base", as: name) } }
                #expect(error?.code == .invalid && error?.remedy != nil, "\(name)")
            }
            try await cluster.local { _ = try await $0.images.tag("base", as: "127.0.0.1:5000/app:1") }
        }
    }

    @Test("the egress policy none is refused with the hint closed, and a stored one still opens")
    func egress() async throws {
        let none = try #require(EgressPolicy("none"))
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            cluster.hosts[0].gateway.state.withLock { $0.networks = NetworkHostFacts(available: true) }
            try await cluster.addMachine("old", in: "default") { $0.egress = none }
            try await cluster.local { client async throws in
                var (request, change) = (MachineRequest(image: "base"), MachineChange())
                (request.egress, change.egress) = (none, .policy(none))
                for error in [
                    await failure { try await client.machines.create(request) },
                    await failure { try await client.machines.change("old", change) },
                    await failure { try await client.networks.create(NetworkRequest(name: "n", egress: none)) },
                ] {
                    #expect(error?.code == .invalid && error?.remedy?.contains("closed") == true, "\(error as Any)")
                }
                #expect(try await client.machines.get("old").spec.egress == none)
            }
        }
    }
}
