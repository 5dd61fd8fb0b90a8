package import CoveyConfiguration
package import CoveyModel

/// What only `covey-daemon` can do: run the daemon, and work on its root while it does not run.
package struct OfflineActions: Sendable {
    /// What a restore starts from.
    package enum Source: Sendable {
        /// A backup, or a snapshot of the root's etcd.
        case file(String, replaces: Bool)
        /// The data of the root's etcd member, whose peers are lost.
        case survivingVoter
        /// A backup of the cluster, whose voters are all lost.
        case survivingWorker(backup: String)
    }

    /// Errors: ``ErrorCode/unsupported`` in a program that has none.
    static var current: OfflineActions {
        get throws(CoveyError) {
            guard let actions = CommandLineProgram.offline else { throw DaemonExecutable.missing }
            return actions
        }
    }

    /// Returns when the daemon has stopped.
    package var runDaemon: @Sendable (DaemonLaunch) async throws -> Void
    /// Restores the state of a root. Returns what was restored.
    package var restore: @Sendable (OfflineRoot, Source) async throws -> RestoredState
    /// Moves a root's state to another store. Returns where it was and where it is.
    package var move: @Sendable (OfflineRoot, _ target: String?) async throws -> MovedState
    /// Takes back what a root has changed of its host. Returns what was done, for people.
    package var uninstall: @Sendable (OfflineRoot) async throws -> [String]
    /// Stores a node's new address, and those of its voters if any are given. Returns its previous one.
    package var setAddress: @Sendable (OfflineRoot, NodeAddress, _ voters: [NodeAddress]) async throws -> NodeAddress

    /// Looks at a root and its host, whether or not its daemon runs.
    package var examine: @Sendable (HostQuestion) async -> [Finding]
    /// Mends something of the host.
    package var repair: @Sendable (Repair) async throws -> Void

    /// Puts the actions together.
    package init(
        runDaemon: @escaping @Sendable (DaemonLaunch) async throws -> Void,
        restore: @escaping @Sendable (OfflineRoot, Source) async throws -> RestoredState,
        move: @escaping @Sendable (OfflineRoot, _ target: String?) async throws -> MovedState,
        uninstall: @escaping @Sendable (OfflineRoot) async throws -> [String],
        setAddress: @escaping @Sendable (OfflineRoot, NodeAddress, [NodeAddress]) async throws -> NodeAddress,
        examine: @escaping @Sendable (HostQuestion) async -> [Finding],
        repair: @escaping @Sendable (Repair) async throws -> Void
    ) {
        self.runDaemon = runDaemon
        self.restore = restore
        self.move = move
        self.uninstall = uninstall
        self.setAddress = setAddress
        self.examine = examine
        self.repair = repair
    }
}

/// The options of `covey daemon`.
package struct DaemonLaunch: Sendable {
    package var root: String?
    /// The configuration file.
    package var file: String?
    package var flags: [SettingKey: String]
    /// Whether to exit after creating the directories and the identity.
    package var preparesOnly: Bool
}

/// A daemon's root, as its configuration says.
package struct OfflineRoot: Hashable, Sendable {
    /// The folder of its state.
    package var state: String
    /// The folder of its machines.
    package var machines: String
    /// The folder of what may vanish at a reboot.
    package var run: String
    /// The store's address; nil is the file in that folder.
    package var store: String?
    /// All that the configuration says.
    package var configuration: DaemonConfiguration
}

/// What a restore has put in place.
package struct RestoredState: Hashable, Codable, Sendable {
    /// Where.
    package var store: String
    /// How many keys.
    package var keys: Int
    /// The revision that the backup was taken at.
    package var revision: Int64
    /// The new lineage.
    package var incarnation: String

    /// Puts the parts together.
    package init(store: String, keys: Int, revision: Int64, incarnation: String) {
        self.store = store
        self.keys = keys
        self.revision = revision
        self.incarnation = incarnation
    }
}

/// What a move has done.
package struct MovedState: Hashable, Codable, Sendable {
    /// Where the state was.
    package var from: String
    /// Where it is.
    package var to: String
    /// The new lineage.
    package var incarnation: String

    /// Puts the parts together.
    package init(from: String, to: String, incarnation: String) {
        self.from = from
        self.to = to
        self.incarnation = incarnation
    }
}

/// What is asked of a host.
package struct HostQuestion: Sendable {
    /// The root folder; nil takes what the environment says, else the host's folders.
    package var root: String?
    /// The configuration file; nil takes what the environment says, else the one in its place.
    package var file: String?
    /// Whether a daemon answers: what is its own to speak of is not asked of the host.
    package var daemonAnswers: Bool
    /// The blocks of its networks, by their names, as far as they are known.
    package var blocks: [String: AddressBlock]
}
