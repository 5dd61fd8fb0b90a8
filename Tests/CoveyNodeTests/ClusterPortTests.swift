import CoveyModel
import CoveyNetwork
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Synchronization
import Testing

@Suite("Cluster ports on a node", .timeLimit(.minutes(10))) struct ClusterPortTests {
    /// Waits until exactly these VMs get new connections.
    private func awaitSelected(_ machines: [VirtualMachine], _ rig: Rig) async throws {
        let wanted = Set(machines.compactMap(\.spec.networks.first?.mac))
        try await withDeadline(.seconds(60), "selecting \(machines.map(\.metadata.name))") {
            [networks = rig.networks] in
            while networks.state.withLock({
                Set(($0.applied.clusterPorts?.backends ?? []).filter(\.isSelected).map(\.mac)) != wanted
            }) { try await Task.sleep(for: .milliseconds(2)) }
        }
    }

    @Test("connections go to the ready VMs, to others that run if none is ready, and never to a stopped one")
    func selection() async throws {
        try await Rig.with { rig in
            try rig.start()
            var machines: [VirtualMachine] = []
            for name in ["one", "two"] {
                let (machine, created) = try await rig.create(name) {
                    $0.clusterPorts = [PublishedPort(hostPort: 8080, guestPort: 80)]
                }
                _ = try await rig.wait(created)
                machines.append(machine)
            }
            let (one, two) = (machines[0], machines[1])
            try await awaitSelected([one, two], rig)
            try await rig.want(one.metadata.id, .pauseMachine) { $0.wanted = .paused }
            try await awaitSelected([two], rig)
            try await rig.want(two.metadata.id, .stopMachine) { $0.wanted = .stopped }
            try await awaitSelected([one], rig)
            try await rig.want(one.metadata.id, .deleteMachine) { $0.deleting = true }
            try await awaitSelected([], rig)
            #expect(rig.networks.state.withLock { $0.applied.networks.count } == 1)
        }
    }
}
