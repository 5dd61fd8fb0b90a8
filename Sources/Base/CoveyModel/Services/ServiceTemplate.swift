extension ReplicatedService {
    /// The name of one replica's own volume.
    package func volumeName(of mount: VolumeMount, slot: Int) -> String { "\(metadata.name)-\(mount.volume)-\(slot)" }

    /// The names of the volumes that its wanted replicas have to themselves.
    package var ownVolumes: [String] {
        spec.current.machine.volumes.filter { $0.volumeID == nil }.flatMap { mount in
            (0..<spec.replicas).map { volumeName(of: mount, slot: $0 + 1) }
        }
    }

    /// The volumes that must have their data for its wanted replicas to start.
    package var neededVolumes: [String] {
        let named = spec.current.machine.volumes.filter { $0.volumeID != nil }.map(\.volume)
        return spec.replicas == 0 ? [] : named + ownVolumes.filter(status.volumes.contains)
    }

    /// A new replica of the current version. Its own volumes have no ids yet.
    package func replica(_ id: MachineID, slot: Int) -> VirtualMachine {
        let name = metadata.name
        var machine = spec.current.machine
        machine.service = ServiceMembership(id: metadata.id, name: name, slot: slot, version: spec.current.number)
        machine.environment["COVEY_REPLICA"] = "\(slot)"
        machine.backups = spec.backups ?? status.backups?["\(slot)"]
        for index in machine.networks.indices { machine.networks[index].aliases.append("\(name)-\(slot)") }
        for (index, mount) in machine.volumes.enumerated() where mount.volumeID == nil {
            machine.volumes[index].volume = volumeName(of: mount, slot: slot)
        }
        var placement = machine.placement ?? Placement()
        if placement.groups.isEmpty { placement.spread = [GroupRule("service-\(name)")] }
        machine.placement = placement
        var labels = metadata.labels.withoutOwners
        labels[Self.label] = name
        let identity = Metadata(
            id: id, name: "\(name)-\(slot)-\(id.tail(5))", tenant: metadata.tenant, labels: labels,
            createdAt: metadata.createdAt)
        return VirtualMachine(metadata: identity, spec: machine, status: MachineStatus())
    }

    /// The template as a VM of the service's name, for code that reads or changes a VM's options.
    package var template: VirtualMachine {
        let identity = Metadata(
            id: MachineID(high: metadata.id.high, low: metadata.id.low), name: metadata.name, tenant: metadata.tenant,
            labels: metadata.labels, createdAt: metadata.createdAt, revision: metadata.revision)
        return VirtualMachine(metadata: identity, spec: spec.current.machine, status: MachineStatus())
    }
}

extension MachineSpec {
    /// Why a replica must stop before its successor starts; nil if both can run at once.
    package var obstacleToOverlap: String? {
        if let mount = writableVolumes.first { return "only one VM can write to volume \(mount.volume)" }
        if let share = shares.first(where: { !$0.readOnly }) { return "locks on \(share.hostPath) do not span VMs" }
        if let port = ports.first { return "only one VM of a host can publish port \(port.hostPort)" }
        return placement?.spread.first(where: \.required).map { "--spread \($0) may leave no room for one more" }
    }

    /// Errors: ``ErrorCode/invalid`` if this cannot be the template of so many replicas.
    package func checkTemplate(replicas: Int) throws(CoveyError) {
        let managed = "omit it: the service starts, restarts and deletes its replicas"
        let hasFixedAddress = networks.contains { $0.address != nil || $0.address6 != nil || $0.mac != nil }
        let refused: [(isSet: Bool, option: String, remedy: String)] = [
            (restart != .always, "--restart \(restart)", managed),
            (expiresAt != nil || onExpiry != nil || idleStop != nil, "--ttl, --on-expiry or --idle-stop", managed),
            (maySleep, "--idle", managed),
            (removeWhenStopped || protected, "--rm or --protect", managed),
            (onHostShutdown == .stayDown, "--on-host-shutdown stay-down", managed),
            (claimsAtStart || kernelSharing != nil, "--claim-at-start or a shared kernel", managed),
            (wanted != .running, "--no-start", "use --replicas 0"),
            (program?.terminal == true || program?.standardInput == true, "a terminal or standard input", "omit it"),
            (hasFixedAddress, "a fixed address", "use the service's DNS name, or a cluster port"),
            (ports.contains { $0.hostPort == 0 }, "a port without a host port", "use --cluster-port HOST:GUEST"),
        ]
        if let found = refused.first(where: \.isSet) {
            throw CoveyError(.invalid, "a service cannot have \(found.option)", remedy: found.remedy)
        }
        guard replicas > 1, let mount = writableVolumes.first(where: { $0.volumeID != nil }) else { return }
        throw CoveyError(
            .invalid, "\(replicas) replicas cannot write to the existing volume \(mount.volume)",
            remedy: "use one replica, or a name that no volume has: each replica then gets a volume of its own")
    }
}
