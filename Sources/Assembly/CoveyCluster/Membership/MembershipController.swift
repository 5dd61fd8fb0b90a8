internal import CoveyEtcdStore
package import CoveyModel
package import CoveyRepositories
package import CoveyServer
package import CoveySystem
package import Logging

/// Keeps this node in the role that the cluster has given it, with a valid certificate and the voters' endpoints.
package struct MembershipController: Sendable {
    /// How long a daemon serves between attempts to leave etcd, each of which restarts it.
    private static let demotionPause = Duration.seconds(120)

    package let host: LocalClusterHost
    package let node: NodeID
    package let nodes: Nodes
    package let peers: PeerPool
    package let certificates: CertificateController
    package let state: StateStore
    package let member: OwnMember?
    let pool: BlockingPool
    package let logger: Logger

    package init(
        host: LocalClusterHost, node: NodeID, nodes: Nodes, peers: PeerPool, certificates: CertificateController,
        state: StateStore, member: OwnMember?, pool: BlockingPool, logger: Logger
    ) {
        (self.host, self.node, self.nodes, self.peers) = (host, node, nodes, peers)
        (self.certificates, self.state, self.member, self.pool) = (certificates, state, member, pool)
        self.logger = logger
    }

    /// Runs until it is cancelled.
    package func run() async throws {
        let clock = StoreClock()
        while true {
            do {
                try await certificates.renewIfDue()
                let listing = try await nodes.list()
                var isSettled = try await reconcile(listing)
                if !host.isChanging, try await !certificates.reconcile() { isSettled = false }
                try await nodes.waitForChange(
                    after: listing.revision, until: clock.elapsed() + .milliseconds(isSettled ? 30_000 : 250),
                    clock: clock)
            } catch {
                try Task.checkCancellation()
                logger.warning("cannot reconcile this node's membership", metadata: ["error": "\(error)"])
                // etcd refuses a node that was removed while it was cut off.
                if await certificates.contact.isRemoved() { try await host.reset() }
                try await clock.sleep(clock.elapsed() + .seconds(2))
            }
        }
    }

    /// Returns false while this node's etcd member is joining, which no change in the store announces.
    private func reconcile(_ listing: Listing<Node>) async throws -> Bool {
        guard var membership = host.membership, !host.isChanging, listing.setAside.isEmpty else { return true }
        guard let own = listing.items.first(where: { $0.metadata.id == node }) else {
            logger.notice("this node has been removed from its cluster")
            try await host.reset()
            return true
        }
        membership.phase = .member
        let endpoints = listing.items.compactMap(\.status.etcd).sorted()
        if !endpoints.isEmpty {
            membership.endpoints = endpoints
            if member == nil { state.follow(try EtcdEndpoint.list(endpoints)) }
        }
        membership.voters = listing.items.filter { $0.status.voter && $0.metadata.id != node }
            .compactMap { $0.status.address?.description }.sorted()
        try await host.remember(voters: membership.voters, endpoints: membership.endpoints)
        let mayDemote = membership.demotionFailedAt.map {
            !(.zero..<Self.demotionPause).contains(wallClockTime().since($0))
        }
        if membership.isVoter, !own.spec.voter && mayDemote != false || member?.phase == .removed {
            // A member that was removed, as by a restore elsewhere, starts again as a new one.
            membership.phase = .demoting
            try await host.change(to: membership)
        } else if own.spec.voter, !membership.isVoter {
            let key = try await peers.fetchCAKey()
            try await pool.run { [files = host.files] in try files.write(text: key, to: files.caKey) }
            membership.isVoter = true
            try await host.change(to: membership)
        } else {
            let (votes, endpoint) = (membership.votes(with: member), member?.votingEndpoint)
            try await nodes.updateStatus(node) { ($0.voter, $0.etcd) = (votes, endpoint) }
            try await member?.member.refreshOthers()
            return votes == membership.isVoter
        }
        return true
    }
}
