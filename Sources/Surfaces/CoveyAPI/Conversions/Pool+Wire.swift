package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_Pool {
    /// The message of a pool.
    package init(_ model: Pool) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        spec.snapshot = model.spec.snapshot.description
        spec.snapshotName = model.spec.snapshotName
        spec.size = Int64(model.spec.size)
        if let node = model.status.node { status.node = node.description }
        status.ready = Int64(model.status.ready)
        status.hits = model.status.hits
        status.waits = model.status.waits
        if let error = model.status.lastError { status.lastError = Covey_V1_Error(error) }
    }
}

extension Pool {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_Pool) throws(CoveyError) {
        let spec = try PoolSpec(
            snapshot: try SnapshotID(wire: message.spec.snapshot, "spec.snapshot"),
            snapshotName: message.spec.snapshotName, size: try Int(wire: message.spec.size, "spec.size"))
        var status = PoolStatus()
        if message.status.hasNode { status.node = try NodeID(wire: message.status.node, "status.node") }
        status.ready = try Int(wire: message.status.ready, "status.ready")
        status.hits = message.status.hits
        status.waits = message.status.waits
        if message.status.hasLastError { status.lastError = try CoveyError(message.status.lastError) }
        self.init(metadata: try Metadata(message.metadata), spec: spec, status: status)
    }
}

extension Covey_V1_TakeFromPoolRequest {
    /// The fields of a claim.
    package init(_ claim: PoolClaim) {
        self.init()
        (removeWhenStopped, labels, environment) = (claim.removeWhenStopped, claim.labels, claim.environment)
        if let ttl = claim.ttl { self.ttl = .init(milliseconds: ttl.wholeMilliseconds) }
        if let egress = claim.egress { self.egress = egress.description }
        ttlFromStart = claim.ttlFromStart
        if let ttl = claim.autoResume { autoResume = .init(milliseconds: ttl.wholeMilliseconds) }
        if !claim.secrets.isEmpty { secrets = Covey_V1_SecretChange(claim.secrets) }
        if let exec = claim.commandExec { commandExec = exec }
        (annotations, onExpiry, isolated) = (claim.annotations, claim.onExpiry.wire, claim.isolated)
    }
}

extension PoolClaim {
    /// Reads a request. Errors: ``ErrorCode/invalid`` naming the field.
    package init(_ message: Covey_V1_TakeFromPoolRequest) throws(CoveyError) {
        self.init(removeWhenStopped: message.removeWhenStopped)
        (labels, environment) = (message.labels, message.environment)
        if message.hasTtl { ttl = .milliseconds(try message.ttl.milliseconds("ttl")) }
        if message.hasEgress { egress = try EgressPolicy(wire: message.egress, "egress") }
        if message.hasCommandExec { commandExec = message.commandExec }
        (annotations, onExpiry) = (message.annotations, try ExpiryAction.optional(message.onExpiry, "on_expiry"))
        isolated = message.isolated
        secrets = try SecretChange(message.secrets)
        ttlFromStart = message.ttlFromStart
        if message.hasAutoResume { autoResume = .milliseconds(try message.autoResume.milliseconds("auto_resume")) }
    }
}

extension Covey_V1_RestoreSnapshotRequest {
    /// The options of the new VM, which are those of a pool's.
    package var claim: Covey_V1_TakeFromPoolRequest {
        get {
            .with {
                ($0.labels, $0.environment, $0.annotations, $0.onExpiry) = (labels, environment, annotations, onExpiry)
                $0.isolated = isolated
                if hasSecrets { $0.secrets = secrets }
                $0.ttlFromStart = ttlFromStart
                if hasTtl { $0.ttl = ttl }
                if hasAutoResume { $0.autoResume = autoResume }
                if hasEgress { $0.egress = egress }
            }
        }
        set(new) {
            (labels, environment, annotations, onExpiry) = (new.labels, new.environment, new.annotations, new.onExpiry)
            isolated = new.isolated
            if new.hasSecrets { secrets = new.secrets }
            ttlFromStart = new.ttlFromStart
            if new.hasTtl { ttl = new.ttl }
            if new.hasAutoResume { autoResume = new.autoResume }
            if new.hasEgress { egress = new.egress }
        }
    }
}
