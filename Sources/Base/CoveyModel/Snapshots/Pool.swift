/// The id of a pool.
package typealias PoolID = Identifier<Pool>

/// Machines that wait, with their CPUs stopped where a snapshot was taken, for somebody to want one.
package struct Pool: Hashable, Codable, Sendable {
    /// Id, name, labels.
    package var metadata: Metadata<Pool>
    /// What is wanted.
    package var spec: PoolSpec
    /// What was seen.
    package var status: PoolStatus

    /// Puts the parts together.
    package init(metadata: Metadata<Pool>, spec: PoolSpec, status: PoolStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }

    /// The label of a machine that waits; its value is the pool's name.
    package static let label = "covey.pool"
}

/// What is wanted of a pool.
package struct PoolSpec: Hashable, Codable, Sendable {
    /// What its machines begin with.
    package var snapshot: SnapshotID
    /// The snapshot's name when the pool was made.
    package var snapshotName: String
    /// How many wait.
    package var size: Int

    /// The most that wait in one pool.
    package static let largest = 256

    /// Makes a spec. Errors: ``ErrorCode/invalid`` for a size that cannot be.
    package init(snapshot: SnapshotID, snapshotName: String, size: Int) throws(CoveyError) {
        try PoolSpec.check(size: size)
        self.snapshot = snapshot
        self.snapshotName = snapshotName
        self.size = size
    }

    /// Errors: ``ErrorCode/invalid`` for a size that cannot be.
    package static func check(size: Int) throws(CoveyError) {
        guard (0...largest).contains(size) else {
            throw CoveyError(.invalid, "the pool size must be 0 to \(largest), not \(size)")
        }
    }
}

/// What was seen of a pool.
package struct PoolStatus: Hashable, Codable, Sendable {
    /// The node whose machines they are.
    package var node: NodeID?
    /// How many wait now.
    package var ready: Int
    /// How often somebody got one that waited.
    package var hits: Int64
    /// How often none waited, and one was made while somebody did.
    package var waits: Int64
    /// Why there are fewer than wanted.
    package var lastError: CoveyError?

    /// The status of one that was just made.
    package init(node: NodeID? = nil) {
        self.node = node
        (ready, hits, waits) = (0, 0, 0)
    }
}

/// What a VM gets when it is claimed from a pool, on top of its snapshot's settings.
package struct PoolClaim: Hashable, Sendable {
    /// Whether the daemon deletes the VM when it has stopped.
    package var removeWhenStopped: Bool
    /// Labels to add.
    package var labels: [String: String] = [:]
    /// Variables to add for the processes that are started from now on.
    package var environment: [String: String] = [:]
    /// How long after the claim the VM is deleted; nil is never.
    package var ttl: Duration?
    /// Whether ``ttl`` counts from when the VM runs.
    package var ttlFromStart = false
    /// Replaces the snapshot's egress policy.
    package var egress: EgressPolicy?
    /// See ``MachineSpec/commandExec``.
    package var commandExec: String?
    /// Added to the snapshot's annotations.
    package var annotations: [String: String] = [:]
    package var onExpiry: ExpiryAction?
    /// See ``MachineSpec/autoResumeMilliseconds``.
    package var autoResume: Duration?
    /// False keeps the snapshot's ``RuntimeOptions/isolated``.
    package var isolated = false
    package var secrets = SecretChange()

    /// A claim that changes nothing else.
    package init(removeWhenStopped: Bool = false) { self.removeWhenStopped = removeWhenStopped }

    /// Changes a spec, except for its expiry.
    package func apply(to spec: inout MachineSpec) {
        (spec.removeWhenStopped, spec.commandExec) = (removeWhenStopped, commandExec)
        secrets.apply(to: &spec)
        spec.environment.merge(environment) { $1 }
        spec.egress = egress ?? spec.egress
        spec.onExpiry = onExpiry
        spec.autoResumeMilliseconds = autoResume?.wholeMilliseconds
        spec.pendingTTL = ttlFromStart ? ttl.map { PendingTTL($0, action: onExpiry) } : nil
        if isolated {
            spec.runtime = spec.runtime ?? RuntimeOptions()
            spec.runtime?.isolated = true
        }
        if !annotations.isEmpty { spec.annotations = annotations.merging(spec.annotations ?? [:]) { new, _ in new } }
    }
}

extension MachineSpec {
    /// Whether its CPUs stand still until somebody takes it out of its pool.
    package var waitsInPool: Bool { pool != nil && wanted == .paused }
}

extension VirtualMachine {
    /// Whether it can be taken out of its pool; what waited in an earlier boot of its host is gone. Nil is any boot.
    package func isReadyInPool(boot: String?) -> Bool {
        spec.waitsInPool && status.phase == .paused && (boot == nil || status.bootID == boot)
    }

    /// Takes it out of its pool where somebody wants it to run, or to be kept.
    package mutating func leavePoolWhereTaken() {
        guard spec.pool != nil, spec.wanted == .running || spec.protected else { return }
        spec.pool = nil
        metadata.labels[Pool.label] = nil
    }
}
