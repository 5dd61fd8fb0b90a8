/// Makes a VM a replica of a service.
package struct ServiceMembership: Hashable, Codable, Sendable {
    /// The steps by which a replica leaves, in order.
    package enum Departure: String, Codable, Sendable, CaseIterable {
        /// The nodes take it out of the cluster ports and DNS.
        case withdrawing
        /// Its connections finish.
        case draining
        case stopping
    }

    package var id: ServiceID
    package var name: String
    /// Its place among the replicas, from 1. Its successor gets the same, and with that its volumes.
    package var slot: Int
    package var version: Int
    package var departure: Departure?
    /// Whether it is to be replaced while its node is cordoned or shutting down.
    @FalseWhenAbsent package var evicted = false

    package init(id: ServiceID, name: String, slot: Int, version: Int) {
        self.id = id
        self.name = name
        self.slot = slot
        self.version = version
    }
}

extension VirtualMachine {
    /// Whether it runs, is ready, and is not unhealthy.
    package var takesConnections: Bool {
        status.phase == .running && status.conditions.contains { $0.type == .ready && $0.state == .yes }
            && !status.conditions.contains { $0.type == .healthy && $0.state == .no }
    }

    /// Whether its service replaces it when its node is drained or lost. Migration and failover move any other VM.
    package var isReplaceable: Bool {
        spec.service != nil && !spec.isHighlyAvailable && spec.volumes.isEmpty && spec.shares.isEmpty
            && spec.placement?.node == nil
    }

    /// Refuses a change that the next replacement would undo. Errors: ``ErrorCode/conflict``.
    package func checkIsNoReplica(remedy: String? = nil) throws(CoveyError) {
        guard let service = spec.service else { return }
        throw CoveyError(
            .conflict, "vm \(metadata.name) is a replica of service \(service.name), which may replace it at any time",
            remedy: remedy ?? "change the service: covey service update \(service.name)",
            resource: ResourceReference("vm", metadata.name), retryable: false)
    }
}
