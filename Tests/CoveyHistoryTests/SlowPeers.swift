import CoveyModel
import CoveyStorage
import Synchronization

/// Delays the whole copies that a slow host sends or compares, so that other steps happen in the meantime.
struct SlowPeers: MachinePeers {
    let peers: any MachinePeers
    let node: SimulatedNode

    func target(for machine: VirtualMachine) async throws -> NodeID { try await peers.target(for: machine) }

    func standby(for machine: VirtualMachine) async throws -> (node: NodeID, shortage: CoveyError?) {
        try await peers.standby(for: machine)
    }

    func prepare(_ node: NodeID, for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool {
        try await peers.prepare(node, for: machine, restoring: run)
    }

    func send(
        _ header: CopyHeader, to node: NodeID, _ produce: @escaping @Sendable (CopySink) async throws -> Void
    ) async throws {
        if header.base == nil { try await delay() }
        try await peers.send(header, to: node, produce)
    }

    func digests(of header: CopyHeader, on node: NodeID, to sink: @escaping DigestSink) async throws {
        try await delay()
        try await peers.digests(of: header, on: node, to: sink)
    }

    func migrate<T: Sendable>(
        _ header: CopyHeader, to node: NodeID, _ body: @escaping @Sendable (LiveLink) async throws -> T
    ) async throws -> T {
        try await delay()
        return try await peers.migrate(header, to: node, body)
    }

    private func delay() async throws {
        if node.isSlow.load(ordering: .sequentiallyConsistent) { try await node.etcd.clock.sleep(for: .seconds(12)) }
    }
}
