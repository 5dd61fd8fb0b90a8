package import CoveyModel

/// The typed repositories over one store: nothing above them knows a key.
///
/// A class, because every service and controller holds it, and a struct is copied field by field.
package final class Repositories: Sendable {
    let core: RepositoryCore

    /// The store, for what is beside records: its revision, compaction, its own work.
    package let store: any Store

    /// The wall clock that stamps the records.
    package var now: @Sendable () -> Timestamp { core.now }
    /// Tasks, as their controller sees them.
    package var taskQueue: TaskQueue { TaskQueue(core: core) }
    /// Where the VMs of a cluster are on their networks.
    package var endpoints: Endpoints { Endpoints(core: core) }
    /// Ports that every node forwards.
    package var clusterPorts: ClusterPortClaims { ClusterPortClaims(core: core) }
    /// Operations.
    package var operations: Operations { Operations(core) }
    /// Events: what happened.
    package var events: Events { Events(core: core) }
    /// Tenants and their quotas.
    package var tenants: Tenants { Tenants(core: core) }
    /// Roles, tokens and grants.
    package var access: Access { Access(core: core) }
    /// Nodes.
    package var nodes: Nodes { Nodes(core: core) }
    /// Runs of machines: intents and tombstones.
    package var runs: Runs { Runs(core) }
    /// The queue of VMs that wait for a node or for capacity.
    package var placements: Placements { Placements(core: core) }
    /// Tokens with which nodes join.
    package var joinTokens: JoinTokens { JoinTokens(core: core) }
    /// The nodes' certificates.
    package var trust: NodeTrust { NodeTrust(core: core) }
    /// Heartbeats, and fenced nodes.
    package var fencing: Fencing { Fencing(core: core) }
    /// Changes of a VM's node.
    package var moves: Moves { Moves(core: core) }
    /// Live migrations, as their targets see them.
    package var takeovers: Takeovers { Takeovers(core: core) }

    private init(_ core: RepositoryCore, over store: any Store) {
        (self.core, self.store) = (core, store)
    }

    /// The same records, written only while a leader is in office.
    package func fenced(by leadership: Leadership) -> Repositories {
        let core = core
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
                return try StoreFormat.format.decode(entry.value).check()
            }
            let format = StoreFormat(oldest: StoreFormat.current, program: CoveyVersion.current)
            var draft = Draft()
            draft.create(KeySpace.format, try StoreFormat.format.encode(format))
            return try await store.transact(draft.transaction).succeeded ? () : nil
        }
        return unchecked(core, over: store)
    }

    /// The records of a store that may still be marked as incomplete.
    static func unchecked(_ core: RepositoryCore, over store: any Store) -> Repositories {
        let accounting = Accounting(core.store, now: core.now, pause: core.pause)
        return Repositories(core.intercepting { try await accounting.transact($0) }, over: store)
    }
}
