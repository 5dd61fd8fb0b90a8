package import CoveyModel
package import CoveyRepositories
internal import CoveySystem
internal import Synchronization

/// What all services stand on.
package final class ServiceContext: Sendable {
    /// What is wanted and what was seen.
    package let repositories: Repositories
    /// The hosts.
    package let gateway: any NodeGateway
    /// What the configuration says.
    package let settings: ServerSettings
    /// Makes ids.
    package let ids: IdentifierSource
    /// What is known of the store this moment, which it cannot keep itself.
    package let storeConditions: @Sendable () -> [Condition]
    /// What may change while it serves.
    let live: LiveSettings
    /// What may be asked of the process.
    package let controls: DaemonControls
    /// The node as it was read last, for when the store does not answer.
    let lastNode = LastNode()
    /// This host's membership; nil for a server without a daemon.
    let cluster: (any ClusterHost)?
    /// The other nodes; nil outside a cluster.
    let peers: PeerPool?
    /// The roles, tokens and grants.
    let access: AccessCache
    /// The time since the server was created.
    let elapsed: @Sendable () -> Duration
    /// The snapshots that are being copied to this node.
    let replications = Turns<SnapshotID>()
    /// The stacks that are being restored on this node, by tenant and name.
    let stackRestores = Turns<String>()
    /// The names of the copies with which this daemon is testing backups.
    let drills: Guarded<Set<String>> = Guarded([])
    /// Where HTTP is served.
    let http: HTTPAddress
    let loginCodes = LoginCodes()

    /// Puts the parts together.
    package init(
        repositories: Repositories, gateway: any NodeGateway, settings: ServerSettings, ids: IdentifierSource,
        storeConditions: @escaping @Sendable () -> [Condition], controls: DaemonControls, cluster: (any ClusterHost)?,
        peers: PeerPool?
    ) {
        self.repositories = repositories
        self.gateway = gateway
        self.settings = settings
        self.ids = ids
        self.storeConditions = storeConditions
        self.controls = controls
        self.cluster = cluster
        self.peers = peers
        live = LiveSettings(settings.defaults)
        let start = ContinuousClock.now
        elapsed = { .now - start }
        access = AccessCache(repositories.access, elapsed: elapsed)
        http = HTTPAddress(configured: settings.remote.http, file: settings.socket + ".http", now: repositories.now)
    }

    /// What a machine may be.
    var validation: MachineValidation {
        MachineValidation(defaults: live.defaults, limits: settings.limits)
    }

    /// The caller's request id, or a new one where it gave none.
    func requestID(_ given: String) -> String {
        given.isEmpty ? ids.next(Operation.self).description : given
    }

    /// A call to a node that answers at once or not at all.
    func bounded<T: Sendable>(
        _ what: String, _ body: @escaping @Sendable (any NodeGateway) async throws -> T
    ) async throws -> T {
        let gateway = gateway
        return try await withWorkDeadline(settings.nodeTimeout, what) { try await body(gateway) }
    }

    /// All nodes by name, with their heartbeat and reservations.
    func listNodes() async throws -> [Node] {
        try await repositories.placements.view(from: settings.node).members.map { member in
            var node = member.node
            (node.status.reserved, node.status.machines) = (member.reserved, member.reservations.count)
            node.status.conditions.set(
                Condition(
                    type: .ready, state: member.isPresent ? .yes : .unknown,
                    reason: member.isPresent ? "Present" : "Silent",
                    message: member.isPresent
                        ? "its daemon is running" : "its daemon sends no heartbeats",
                    since: node.metadata.createdAt))
            return node
        }
    }

    /// Waits until this node's networking reflects a stored change, so that the caller's next step can rely on it.
    func waitForNetworking<Subject>(_ changed: Metadata<Subject>) async throws {
        do {
            try await gateway.waitForNetworking(on: settings.node, of: "\(changed.id)", generation: changed.generation)
        } catch {
            throw CoveyError(
                .failure, "the change to \(changed.name) is stored, but not in effect yet",
                remedy: "the node keeps trying; see covey doctor", cause: error)
        }
    }
}

/// A node as it was read last.
final class LastNode: Sendable {
    private let state = Mutex<Node?>(nil)

    /// The node; nil before the first.
    var node: Node? { state.withLock { $0 } }

    /// Keeps a node.
    func set(_ node: Node) { state.withLock { $0 = node } }
}
