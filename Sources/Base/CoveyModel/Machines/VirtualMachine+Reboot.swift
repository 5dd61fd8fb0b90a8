extension MachineSpec {
    /// The annotation that Docker's containers have.
    package static let containerAnnotation: String = "docker"

    /// Whether a container that its host's end has stopped stays down, as its restart policy says. Covey's own options for
    /// reboots and failover take precedence.
    package func staysDownByPolicy(_ status: MachineStatus) -> Bool {
        guard annotations?[Self.containerAnnotation] != nil, status.suspended == nil, onHostShutdown == nil,
            !startAtBoot, !isHighlyAvailable
        else { return false }
        switch restart {
        case .never: return true
        case .always: return false
        case .onFailure: return status.exitCode == 0
        }
    }
}

extension VirtualMachine {
    /// Marks Docker's policy `always`, which differs from `unless-stopped` only at a reboot.
    package static let restartsAlwaysLabel: String = "covey.docker.restart-always"

    /// Whether a reboot of its host starts it even if its user has stopped it. A container whose ports or volumes another
    /// has taken would run without them, and stays down.
    package var startsAtBoot: Bool {
        spec.startAtBoot
            || metadata.labels[Self.restartsAlwaysLabel] != nil && spec.restart == .always
                && spec.onHostShutdown == nil && status.startedAt != nil
                && spec.unclaimedPorts.isEmpty && spec.unclaimedVolumes.isEmpty
    }
}
