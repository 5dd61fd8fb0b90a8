import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

@Suite("A node without Firecracker", .timeLimit(.minutes(10))) struct DriverSelectionTests {
    @Test("it boots an auto VM on QEMU and stores the reason, also if it had Firecracker", arguments: [false, true])
    func fallsBack(hadFirecracker: Bool) async throws {
        try await Rig.with { rig in
            try rig.start()
            let (created, operation) = try await rig.create("web") { spec in
                spec.setDriver(.auto)
                if hadFirecracker { spec.selectDriver(hostObstacle: nil) }
            }
            #expect(try await rig.wait(operation).status.state == .succeeded)
            let machine = try await rig.repositories.machines.get(created.metadata.id)
            #expect(machine.spec.driver == .qemu && machine.status.driver == .qemu)
            #expect(machine.spec.driverSelection?.reason == "the node has no Firecracker")
        }
    }
}
