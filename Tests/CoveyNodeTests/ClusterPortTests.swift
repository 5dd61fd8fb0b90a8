import CoveyModel
import CoveyNetwork
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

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

    @Test("a VM that gives up its ports drains until it is gone or claims one again")
    func draining() throws {
        let interface = HostedInterface(
            key: InterfaceKey(machine: Rig.ids.next(VirtualMachine.self), index: 0), name: "web", tenant: "default",
            network: Rig.ids.next(Network.self), mac: MACAddress(bits: 2), address: IPv4Address(bits: 0x0A01_0002),
            owner: 0)
        let backend = ClusterPorts.Backend(
            port: PublishedPort(hostPort: 8080, guestPort: 80), network: interface.network, mac: interface.mac,
            address: .v4(interface.address), isSelected: true)
        let claimed = ClusterPorts(relay: ClusterPorts.Relay(Rig.ids.next(Node.self)), backends: [backend])
        var drain = ClusterPortDrain()
        for _ in 0..<2 {
            drain.update(claimed)
            drain.keep([])
            #expect(drain.ports == claimed)
            drain.update(nil)
            drain.keep([interface])
            #expect(drain.ports?.backends.map { $0.isDraining && !$0.isSelected } == [true])
        }
        drain.keep([])
        #expect(drain.ports == nil)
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
            try await rig.want(one.metadata.id, .deleteMachine) { $0.markDeleted(because: .requested) }
            try await awaitSelected([], rig)
            #expect(rig.networks.state.withLock { $0.applied.networks.count } == 1)
        }
    }
}
