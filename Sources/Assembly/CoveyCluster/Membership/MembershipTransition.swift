package import CoveyModel
package import CoveyNode
package import CoveySystem
package import Logging

/// Carries out a change of membership while no store is open. Every step can be repeated after a kill.
package struct MembershipTransition {
    package let settings: ClusterSettings
    package let instance: InstanceID
    let faults: FaultPoints
    let pool: BlockingPool
    package let logger: Logger

    package init(
        settings: ClusterSettings, instance: InstanceID, faults: FaultPoints, pool: BlockingPool, logger: Logger
    ) {
        (self.settings, self.instance, self.faults, self.pool) = (settings, instance, faults, pool)
        self.logger = logger
    }

    private var files: ClusterFiles { ClusterFiles(state: settings.paths.state) }

    /// Returns the membership to start with; nil for a standalone host. The caller holds the root's lock.
    package func finish() async throws -> Membership? {
        let files = files
        guard var membership = try await pool.run({ try files.load() }) else { return nil }
        if membership.phase != .leaving { try NodeRelocation.check(membership.address) }
        switch membership.phase {
        case .member: return membership
        case .forming:
            // It stays in this phase until the store says that it is a cluster.
            return try await moveToEtcd(membership) ? membership : nil
        case .joining: try await setStateAside()
        case .demoting:
            if try await leaveEtcd() {
                try await pool.run {
                    try removeFile(files.caKey)
                    try files.removeNextKeys()
                }
                membership.isVoter = false
            }
            membership.demotionFailedAt = membership.isVoter ? wallClockTime() : nil
        case .leaving:
            try await retireMember(leaves: false)
            try await setStateAside()
            try await pool.run { try files.remove() }
            return nil
        }
        try faults.reach("cluster.prepared")
        membership.phase = .member
        try await pool.run { [membership] in try files.save(membership) }
        return membership
    }

    /// Returns false if the move failed before it was committed; the host is standalone again then.
    private func moveToEtcd(_ membership: Membership) async throws -> Bool {
        let (files, state) = (files, settings.paths.state)
        @Sendable func isInFile() throws -> Bool { try StoreRecord.load(state)?.isSame(nil) ?? false }
        guard try await pool.run({ try isInFile() || MoveRecord.load(state) != nil }) else { return true }
        do {
            let offline = OfflineState(
                folder: state, run: settings.paths.run, etcd: settings.etcd.applying(membership, files))
            _ = try await OfflineMove(offline).moveLocked(from: nil, to: StoreRecord.own)
            return true
        } catch let error as CoveyError {
            guard try await pool.run({ try isInFile() }) else { throw error }
            logger.error("cannot form the cluster", metadata: ["error": "\(error)"])
            try await retireMember(leaves: false)
            // Not retryable, or a client would take it for the daemon's restart and keep waiting.
            let failure = CoveyError(
                error.code, "cannot move the state to etcd, so this host stays standalone", remedy: error.remedy,
                retryable: false, cause: error)
            try await pool.run {
                try files.write(failure, to: files.failure)
                try files.remove()
            }
            return false
        }
    }

    /// Waits for the other members, which may be electing a leader or restarting.
    ///
    /// Returns false if that takes long. The daemon then serves as a voter, and tries again later.
    private func leaveEtcd() async throws -> Bool {
        let end = ContinuousClock.now + .seconds(30)
        repeat {
            do {
                try await retireMember(leaves: true)
                return true
            } catch let error as CoveyError {
                logger.warning("this node's etcd member cannot leave yet", metadata: ["error": "\(error)"])
                try await Task.sleep(for: .seconds(2))
            }
        } while ContinuousClock.now < end
        return false
    }

    /// Stops the etcd member, and keeps its data under another name, without the CA's key.
    private func retireMember(leaves: Bool) async throws {
        let (files, paths) = (files, settings.paths)
        guard fileExists(files.member) else { return }
        if leaves {
            _ = try await OwnMember.end(paths.state, run: paths.run, instance)
        } else {
            try await OwnMember.kill(run: paths.run, instance)
        }
        try await pool.run {
            try removeFile("\(files.member)/pki/ca.key")
            _ = try moveAside(files.member)
        }
    }

    /// Keeps the records of the root's former life under other names.
    private func setStateAside() async throws {
        let (state, file) = (settings.paths.state, OpenStore.file(settings.paths.state))
        try await pool.run {
            for path in [file, "\(file)-wal", "\(file)-shm", "\(state)/store.json"] { _ = try moveAside(path) }
        }
    }
}
