package import CoveyModel

/// The typed repositories over one store: nothing above them knows a key.
///
/// A class, because every service and controller holds it, and a struct is copied field by field.
package final class Repositories: Sendable {
    /// Machines.
    package let machines: Machines
    /// Images.
    package let images: Images
    /// Kernels.
    package let kernels: Kernels
    /// Volumes.
    package let volumes: Volumes
    /// Snapshots of machines.
    package let snapshots: Snapshots
    /// Pools of machines that wait.
    package let pools: Pools
    /// Tasks, as users see them.
    package let tasks: Tasks
    /// Tasks, as their controller sees them.
    package let taskQueue: TaskQueue
    /// Networks.
    package let networks: Networks
    /// Where the VMs of a cluster are on their networks.
    package let endpoints: Endpoints
    /// Ports that every node forwards.
    package let clusterPorts: ClusterPortClaims
    /// Operations.
    package let operations: Operations
    /// Events: what happened.
    package let events: Events
    /// Tenants and their quotas.
    package let tenants: Tenants
    /// Roles, tokens and grants.
    package let access: Access
    /// Nodes.
    package let nodes: Nodes
    /// Runs of machines: intents and tombstones.
    package let runs: Runs
    /// The queue of VMs that wait for a node or for capacity.
    package let placements: Placements
    /// Tokens with which nodes join.
    package let joinTokens: JoinTokens
    /// The nodes' certificates.
    package let trust: NodeTrust
    /// Heartbeats, and fenced nodes.
    package let fencing: Fencing
    /// Changes of a VM's node.
    package let moves: Moves
    /// Live migrations, as their targets see them.
    package let takeovers: Takeovers

    /// The store, for what is beside records: its revision, compaction, its own work.
    package let store: any Store

    /// The wall clock that stamps the records.
    package var now: @Sendable () -> Timestamp { machines.core.now }

    private init(_ core: RepositoryCore, over store: any Store) {
        machines = Machines(core)
        images = Images(core)
        kernels = Kernels(core)
        volumes = Volumes(core)
        snapshots = Snapshots(core)
        pools = Pools(core)
        tasks = Tasks(core: core)
        taskQueue = TaskQueue(core: core)
        networks = Networks(core)
        operations = Operations(core)
        nodes = Nodes(core: core)
        events = Events(core: core)
        runs = Runs(core)
        endpoints = Endpoints(core: core)
        clusterPorts = ClusterPortClaims(core: core)
        joinTokens = JoinTokens(core: core)
        trust = NodeTrust(core: core)
        fencing = Fencing(core: core)
        moves = Moves(core: core)
        takeovers = Takeovers(core: core)
        placements = Placements(core: core)
        tenants = Tenants(core: core)
        access = Access(core: core)
        self.store = store
    }

    /// The same records, written only while a leader is in office.
    package func fenced(by leadership: Leadership) -> Repositories {
        let core = machines.core
        let fenced = core.intercepting { try await leadership.fence.transact($0, on: core.store) }
        return Repositories(fenced, over: fenced.store)
    }

    /// Opens the records of a store, and marks an empty one with this program's format.
    ///
    /// - Parameters:
    ///   - store: The store.
    ///   - ids: Makes ids.
    ///   - now: The wall clock.
    ///   - pause: Waits a little after an attempt, counted from 0, that lost against another writer;
    ///     nil waits up to some milliseconds by chance.
    /// - Throws: ``ErrorCode/unsupported`` where the store asks for a newer program, ``ErrorCode/corrupt`` where its
    ///   mark cannot be read, ``ErrorCode/conflict`` where it is being filled or was moved elsewhere; nothing was touched
    ///   then.
    package static func open(
        _ store: any Store, ids: IdentifierSource, now: @escaping @Sendable () -> Timestamp,
        pause: (@Sendable (_ attempt: Int) async throws -> Void)? = nil
    ) async throws -> Repositories {
        let core = RepositoryCore(store: store, ids: ids, now: now, pause: pause ?? RepositoryCore.jitter)
        try await store.checkUsable()
        try await core.settle("opening the store") { () async throws -> Void? in
            if let entry = try await store.get(KeySpace.format) {
                let format = try StoreFormat.format.decode(entry.value)
                guard format.oldest <= StoreFormat.current else {
                    throw CoveyError(
                        .unsupported,
                        "the store requires Covey \(format.program) or later; this is \(CoveyVersion.current)",
                        remedy: "install Covey \(format.program) or later; nothing was changed")
                }
                return ()
            }
            let format = StoreFormat(oldest: StoreFormat.initial, program: CoveyVersion.current)
            var draft = Draft()
            draft.create(KeySpace.format, try StoreFormat.format.encode(format))
            return try await store.transact(draft.transaction).succeeded ? () : nil
        }
        let accounting = Accounting(core.store, now: now, pause: core.pause)
        return Repositories(core.intercepting { try await accounting.transact($0) }, over: store)
    }
}
