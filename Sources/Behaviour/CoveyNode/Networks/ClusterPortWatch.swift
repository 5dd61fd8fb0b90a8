internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Follows the backends of cluster ports and services, and whether their nodes answer.
final class ClusterPortWatch: Sendable {
    typealias Probe = @Sendable (Set<NodeAddress>) async throws -> Set<NodeAddress>

    private struct State {
        var revision: Revision?
        var claims: [ClusterPortClaim] = []
        var peers: [NodeID: NodeAddress] = [:]
        var present: Set<NodeID> = []
        /// The nodes that have missed two probes in a row.
        var unresponsive: Set<NodeID> = []
    }

    private static let probeInterval = Duration.milliseconds(500)

    private let node: NodeContext
    private let repositories: Repositories
    private let probe: Probe?
    private let state = Mutex(State())
    private let loaded = Signal()

    init(node: NodeContext, repositories: Repositories, probe: Probe?) {
        self.node = node
        self.repositories = repositories
        self.probe = probe
    }

    var selection: BackendSelection {
        state.withLock {
            BackendSelection(
                $0.claims, on: node.id, peers: $0.peers.mapValues(\.ip),
                present: $0.present.subtracting($0.unresponsive))
        }
    }

    /// Reads the store. A reading that is older than the last one is dropped.
    @discardableResult
    func load() async throws -> Listing<ClusterPortClaim> {
        let claims = try await repositories.clusterPorts.list()
        var peers: [NodeID: NodeAddress] = [:]
        var present: Set<NodeID> = []
        if !claims.items.isEmpty, node.settings.address != nil {
            for peer in try await repositories.nodes.list().items where peer.metadata.id != node.id {
                peers[peer.metadata.id] = peer.status.address
            }
            present = try await repositories.nodes.present()
        }
        state.withLock { state in
            guard state.revision ?? claims.revision <= claims.revision else { return }
            state.revision = claims.revision
            state.claims = claims.items
            state.peers = peers
            state.present = present
        }
        loaded.notify()
        return claims
    }

    /// Runs until it is cancelled.
    ///
    /// - Parameter apply: Is called after each change. It returns whether the host now reflects ``selection``.
    func run(_ apply: @escaping @Sendable () async -> Bool) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { try await self.followStore(apply) }
            if let probe { group.addTask { try await self.followNodes(probe, apply) } }
        }
    }

    private func followStore(_ apply: () async -> Bool) async throws {
        let clock = StoreClock()
        while true {
            try await node.overOutages {
                let claims = try await load()
                let isApplied = await apply()
                let leaving = claims.items.filter { $0.departure == .withdrawing }
                for claim in leaving where isApplied { try await confirmWithdrawal(of: claim.machine) }
                let pause = Duration.seconds(isApplied || leaving.isEmpty ? 300 : 1)
                try await repositories.clusterPorts.waitForChange(
                    after: claims, until: clock.elapsed() + pause, clock: clock)
            }
        }
    }

    /// A full store must not stop the daemon. The service then continues after its time limit.
    private func confirmWithdrawal(of machine: MachineID) async throws {
        do { try await repositories.clusterPorts.confirmWithdrawal(of: machine, on: node.id) } catch let error
            as CoveyError where !error.isOutage
        {
            node.logger.warning("cannot confirm a withdrawal", metadata: ["vm": "\(machine)", "error": "\(error)"])
        }
    }

    /// It does not use the store, whose leader may be on the node that is lost.
    private func followNodes(_ probe: Probe, _ apply: () async -> Bool) async throws {
        var loads = loaded.subscribe().makeAsyncIterator()
        var missed: Set<NodeID> = []
        while true {
            let targets = state.withLock { state in
                let hosts = Set(state.claims.compactMap(\.backend?.node))
                return hosts.count < 2 ? [:] : state.peers.filter { hosts.contains($0.key) }
            }
            let answered = targets.isEmpty ? [] : try await probe(Set(targets.values))
            let silent = Set(targets.filter { !answered.contains($0.value) }.keys)
            let unresponsive = silent.intersection(missed)
            missed = silent
            if state.withLock({ exchange(&$0.unresponsive, with: unresponsive) }) != unresponsive { _ = await apply() }
            if targets.isEmpty {
                guard await loads.next() != nil else { throw CancellationError() }
            } else if silent == unresponsive {
                try await node.clock.sleep(Self.probeInterval)
            }
        }
    }
}
