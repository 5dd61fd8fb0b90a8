package import CoveyModel
internal import CoveyPKI
internal import CoveyServer
package import CoveySystem
internal import FoundationEssentials
package import Logging

/// Asks the voters what a node needs to know even when etcd refuses its certificate.
package struct VoterContact: Sendable {
    package let node: NodeID
    package let files: ClusterFiles
    let pool: BlockingPool
    package let logger: Logger

    package init(node: NodeID, files: ClusterFiles, pool: BlockingPool, logger: Logger) {
        (self.node, self.files, self.pool, self.logger) = (node, files, pool, logger)
    }

    /// Whether a voter says that this node has been removed; false if none answers.
    func isRemoved() async -> Bool { (try? await checkIn(renews: false).isRemoved) ?? false }

    /// Has a voter sign this node's key again. Nil if the node has been removed.
    func renew() async throws -> String? { try await checkIn(renews: true).certificate }

    /// Opens the store, after renewing a certificate that has expired.
    ///
    /// - Parameter waiting: Is told why the store cannot be opened yet.
    /// - Returns: Nil if the node has been removed; the daemon's next start then resets it.
    package func open(
        as membership: Membership, waiting: (CoveyError) -> Void,
        _ opening: @escaping @Sendable () async throws -> StateStore
    ) async throws -> StateStore? {
        if !membership.isVoter, membership.store == nil, try await !renewIfExpired(waiting) {
            return try await leave(membership)
        }
        let opened = try await withThrowingTaskGroup(of: StateStore?.self) { group in
            group.addTask { try await opening() }
            group.addTask {
                repeat { try await Task.sleep(for: .seconds(2)) } while await !isRemoved()
                return nil
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
        if let opened { return opened }
        return try await leave(membership)
    }

    private func leave(_ membership: Membership) async throws -> StateStore? {
        logger.notice("this node has been removed from its cluster")
        var leaving = membership
        leaving.phase = .leaving
        try await pool.run { [leaving] in try files.save(leaving) }
        return nil
    }

    /// Returns false if the node has been removed.
    private func renewIfExpired(_ waiting: (CoveyError) -> Void) async throws -> Bool {
        let expiry = try await pool.run { try PEM.issued(try readText(files.certificate)).expiresAt }
        guard expiry <= wallClockTime() else { return true }
        let end = ContinuousClock.now + StateStore.patience
        var isReported = false
        while true {
            do {
                guard let renewed = try await renew() else { return false }
                try await pool.run { try files.write(text: renewed, to: files.certificate) }
                logger.notice("renewed this node's expired certificate")
                return true
            } catch let error as CoveyError {
                let failure = CoveyError(
                    error.code, "this node's certificate expired at \(expiry), and cannot be renewed: \(error.message)",
                    remedy: error.code == .unavailable ? "start a voter, and check this host's clock" : error.remedy)
                guard error.code == .unavailable, ContinuousClock.now < end else { throw failure }
                if !isReported {
                    logger.warning("waiting for a voter", metadata: ["error": "\(failure)"])
                    waiting(failure)
                }
                isReported = true
                try await Task.sleep(for: .seconds(2))
            }
        }
    }

    private func checkIn(renews: Bool) async throws -> (isRemoved: Bool, certificate: String?) {
        let (membership, ca, key) = try await pool.run {
            (try files.load(), try readText(files.ca), try readText(files.key))
        }
        guard let membership else { return (true, nil) }
        let proof = renews ? try PEM.sign(LocalSigner.challenge(cluster: membership.cluster), with: key) : nil
        return try await EnrollmentClient(voters: membership.voters.shuffled())
            .checkIn(node, trusting: ca, proof: proof.map { [UInt8]($0) })
    }
}
