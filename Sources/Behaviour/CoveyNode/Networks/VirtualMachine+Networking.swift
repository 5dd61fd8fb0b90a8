internal import CoveyModel
internal import CoveyNetwork

extension HostedNetwork {
    init(_ network: Network, _ reach: AddressPolicy?) {
        self.init(
            id: network.metadata.id, tenant: network.metadata.tenant, name: network.metadata.name, spec: network.spec)
        self.reach = reach
    }
}

extension VirtualMachine {
    /// Whether its run may have begun as a copy that has not confirmed who it is.
    var mayHaveForeignIdentity: Bool { beginsAsCopy || status.needsIdentity && status.beganWith != nil }
}

extension MachineStatus {
    /// Whether there may be a VMM of it.
    var hasRun: Bool {
        guard runGeneration > 0 else { return false }
        switch phase {
        case .preparing, .starting, .running, .paused, .stopping, .unknown, .deleting: return true
        case .pending, .scheduled, .stopped, .failed: return false
        }
    }
}
