extension MachineSpec {
    /// Whether it cannot run until it has claimed a port or volume.
    package var hasUnclaimed: Bool { !unclaimedPorts.isEmpty || !unclaimedVolumes.isEmpty }
    /// Its ports, claimed or not.
    package var declaredPorts: [PublishedPort] { ports + unclaimedPorts }
    /// Its volumes, claimed or not.
    package var declaredVolumes: [VolumeMount] { volumes + unclaimedVolumes }

    /// Claims all that it has declared. The store refuses the change if another VM has any of it.
    package mutating func claimAll() {
        (ports, volumes) = (declaredPorts, declaredVolumes)
        (unclaimedPorts, unclaimedVolumes) = ([], [])
    }

    /// Gives up some ports and volumes until its next start.
    package mutating func unclaim(ports isPort: (PublishedPort) -> Bool, volumes isVolume: (VolumeMount) -> Bool) {
        unclaimedPorts += ports.filter(isPort)
        unclaimedVolumes += volumes.filter(isVolume)
        ports.removeAll(where: isPort)
        volumes.removeAll(where: isVolume)
    }

    /// Whether it has an option that nodes without ``ClusterFeature/containers`` would ignore.
    package var hasContainerOptions: Bool {
        if claimsAtStart || forksVolumes || cpuLimit != nil { return true }
        if let runtime, runtime.needsContainerAgent || !runtime.extraHosts.isEmpty { return true }
        return networks.contains { !$0.aliases.isEmpty } || volumes.contains(where: \.anonymous)
    }
}

extension VirtualMachine {
    /// Whether a VM that starts may take this one's ports and volumes.
    package var yieldsClaims: Bool {
        let isDown = status.phase.holdsNothing && (status.phase != .pending || spec.wanted == .stopped)
        return spec.claimsAtStart && isDown && !willRunAgain && !spec.startAtBoot && !spec.isHighlyAvailable
    }
}
