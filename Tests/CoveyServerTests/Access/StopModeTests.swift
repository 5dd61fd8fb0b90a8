import CoveyClient
import CoveyModel
import CoveyRepositories
import Testing

@Suite(.timeLimit(.minutes(10))) struct StopModeTests {
    @Test("each request stores its stop mode, and only a power-off asks to skip the flush")
    func modes() async throws {
        let cases: [(StopMode, @Sendable (CoveyClient, String) async throws -> Mutation<VirtualMachine>)] = [
            (.graceful, { try await $0.machines.stop($1) }),
            (.kill, { try await $0.machines.stop($1, force: true) }),
            (.kill, { try await $0.machines.kill($1) }),
            (.powerOff, { try await $0.machines.kill($1, powerOff: true) }),
            (.kill, { try await $0.machines.delete($1, force: true) }),
            (.graceful, { try await $0.machines.delete($1, force: true, graceful: true) }),
        ]
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            for (index, (mode, call)) in cases.enumerated() {
                let stored = try await cluster.local { client in
                    var request = MachineRequest(image: "base")
                    (request.name, request.networks) = ("vm-\(index)", [])
                    _ = try await client.machines.create(request)
                    // An earlier power-off must not outlast a start.
                    _ = try await client.machines.kill("vm-\(index)", powerOff: true)
                    _ = try await client.machines.start("vm-\(index)")
                    return try await call(client, "vm-\(index)").subject.spec.stopMode
                }
                #expect(stored == mode, "case \(index)")
            }
        }
    }
}
