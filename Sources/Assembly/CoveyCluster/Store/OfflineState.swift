internal import CoveyModel
internal import CoveyNode
internal import CoveyRepositories
internal import CoveySystem
internal import Logging

/// A root's state while its daemon does not run.
package struct OfflineState: Sendable {
    let folder: String
    let run: String
    let etcd: OwnEtcdSettings
    let faults: FaultPoints

    /// The state in a folder, and the folder of what may vanish at a reboot.
    package init(folder: String, run: String, etcd: OwnEtcdSettings = OwnEtcdSettings()) {
        self.folder = folder
        self.run = run
        self.etcd = etcd
        faults = FaultSwitch.points(Logger(label: "covey"))
    }

    /// What other daemons keep in a store is not this root's to take away. Errors: ``ErrorCode/conflict``.
    func refuseOthers(_ store: any Store, running: Bool) async throws {
        let own = try Identity.find(folder)?.node
        guard let other = try await store.nodes(besides: own, present: running).first else { return }
        if running {
            throw CoveyError(
                .conflict, "the daemon of node \(other) is running and uses this store",
                remedy: "stop the daemons of all its nodes (covey node ls), wait \(Nodes.presence) s, and try again")
        }
        throw CoveyError(
            .conflict, "cannot move the store: node \(other) also uses it",
            remedy: "a shared store can only be backed up: covey system backup")
    }

    /// Starts the root's own member of etcd, where the state is or goes there.
    func awaken(_ address: String?, _ settings: OwnEtcdSettings = OwnEtcdSettings()) async throws {
        guard address == StoreRecord.own else { return }
        guard let identity = try Identity.find(folder) else {
            throw CoveyError(.notFound, "there is no root in \(folder)", remedy: "specify the daemon's --root")
        }
        try makeFolder(run)
        try await OwnMember.ensure(folder, run: run, identity.instance, settings)
        let clock = ContinuousClock()
        let end = clock.now + .seconds(60)
        while true {
            do { return try await withStore(address, folder: folder) { _ in } } catch let error as CoveyError
                where error.code == .unavailable && clock.now < end
            {
                try await clock.sleep(for: .milliseconds(200))
            }
        }
    }

    static func newIncarnation() -> String {
        (0..<2).map { _ in String(UInt64.random(in: .min ... .max), radix: 16) }.joined()
    }
}
