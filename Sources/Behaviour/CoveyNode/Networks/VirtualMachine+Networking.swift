internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

extension HostedNetwork {
    init(_ network: Network, _ reach: AddressPolicy?) {
        self.init(
            id: network.metadata.id, tenant: network.metadata.tenant, name: network.metadata.name, spec: network.spec)
        self.reach = reach
        filtersPeers = network.metadata.name == Networks.defaultName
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

extension VirtualMachine {
    /// Its interfaces, with taps that belong to `owner`.
    func interfaces(owner: UInt32) -> [HostedInterface] {
        namedNetworks.enumerated().compactMap { index, attachment in
            guard let network = attachment.networkID, let address = attachment.address, let mac = attachment.mac else {
                return nil
            }
            var interface = HostedInterface(
                key: InterfaceKey(machine: metadata.id, index: index), name: metadata.name,
                tenant: metadata.tenant, network: network, mac: mac, address: address,
                address6: attachment.address6, owner: owner, egress: spec.egress,
                ports: index == 0 ? spec.ports : [], sends: spec.networkLimit,
                receives: spec.networkLimit, aliases: attachment.aliases)
            interface.isIsolated = spec.runtime?.isolated == true
            interface.reachesHost = spec.runtime?.reachesHost == true
            interface.isWatched = spec.idle != nil
            interface.secrets = spec.secretNames
            interface.headers = spec.headerRules
            interface.hasTenantCA = spec.hasTenantCA
            return interface
        }
    }
}
