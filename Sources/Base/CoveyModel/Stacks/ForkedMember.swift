/// A VM of a stack's copy, before its networks and volumes exist.
package struct ForkedMember: Sendable {
    @Boxed package private(set) var original: VirtualMachine
    package let name: String
    package let labels: [String: String]
    /// It still names the original's networks, volumes, and VMs whose namespaces it joins. Its host ports are 0.
    @Boxed package var spec: MachineSpec
    /// Whether it runs once the fork is done.
    package let starts: Bool
    /// Why it cannot have its original's memory; nil if it can.
    package var obstacle: String?
    /// The members that must be ready before it boots.
    package var after: [String] = []
    package private(set) var notes: [String] = []

    /// - Parameter proxied: The names of the secrets that have hosts.
    package init(of original: VirtualMachine, _ names: StackNames, _ options: StackForkOptions, proxied: Set<String>) {
        self.original = original
        name = names.name(original.metadata.name)
        let renamed: [String: String] = names.labels(ofMember: original.metadata.labels)
        labels = options.keeps.contains(.labels) ? renamed : renamed.hiddenFromDiscovery
        starts = original.isRunningOrStarting || original.spec.sleeps
        spec = MachineClone(of: original).spec
        let old = original.spec
        spec.source = nil
        spec.migration = nil
        spec.volumes = old.declaredVolumes.filter { !$0.leaving }
        spec.runtime?.kernelSharing = old.kernelSharing
        spec.runtime?.kernelSharing?.scope = names.stack
        spec.runtime?.reachesHost = false
        for (index, attachment) in old.networks.enumerated() {
            let known = [original.metadata.name, old.service?.name].compactMap(\.self)
            spec.networks[index].aliases = attachment.aliases + known.filter { !attachment.aliases.contains($0) }
        }
        if let idle = options.idle {
            spec.idleMilliseconds = idle.wholeMilliseconds
            spec.idleStopMilliseconds = nil
        }
        if !options.keeps.contains(.egress) { spec.egress = nil }
        if !options.keeps.contains(.secrets) { drop(secrets: proxied) }
        if old.runtime?.dockerSocket != nil { note("it gets no Docker socket") }
        if old.runtime?.reachesHost == true { note("it gets no access to the host") }
        if let service = old.service { note("it is a plain VM that has the name of service \(service.name)") }
        if old.scratch != nil { note("its scratch disk is empty") }
        takePorts(keepsClusterPorts: options.keeps.contains(.clusterPorts))
        takeProtection(options)
        takeShares(options)
    }

    package var keepsMemory: Bool { starts && obstacle == nil }

    package var report: StackForkReport.Member {
        var member = StackForkReport.Member(
            name: name, original: original.metadata.name, start: keepsMemory ? .memory : starts ? .boot : .stopped)
        member.reason = starts ? obstacle : nil
        return member
    }

    private mutating func note(_ text: String) { notes.append("vm \(name): \(text)") }

    private mutating func drop(secrets proxied: Set<String>) {
        let old: MachineSpec = original.spec
        if let text = spec.runtime?.drop(secrets: proxied, of: old) { note(text) }
    }

    /// A cluster port keeps its number here, so that those that shared one get the same.
    private mutating func takePorts(keepsClusterPorts: Bool) {
        let old = original.spec
        if keepsClusterPorts { spec.clusterPorts = old.clusterPorts }
        spec.ports = old.loopbackPorts(withClusterPorts: !keepsClusterPorts)
    }

    private mutating func takeProtection(_ options: StackForkOptions) {
        let old = original.spec
        if options.keeps.contains(.backups) { spec.backups = old.backups }
        guard old.isHighlyAvailable else { return }
        guard options.keeps.contains(.replicas) else { return note("it does not fail over; --keep replicas grants it") }
        var placement = spec.placement ?? Placement()
        placement.onPartition = old.placement?.onPartition
        placement.replicateMilliseconds = old.placement?.replicateMilliseconds
        placement.maxReplicaAgeMilliseconds = old.placement?.maxReplicaAgeMilliseconds
        spec.placement = placement
    }

    private mutating func takeShares(_ options: StackForkOptions) {
        spec.shares = original.spec.shares.map { old in
            var share = old
            share.hostPath = options.replacement(for: old.hostPath) ?? old.hostPath
            if old.isHostSetting { share.readOnly = true }
            return share
        }
        guard spec.shares != original.spec.shares else { return }
        obstacle = "it has other host directories than its original"
    }
}

extension VirtualMachine {
    /// What its record shows to keep its memory from being forked with its stack; nil if nothing does.
    ///
    /// - Parameter drivers: The drivers of its node that can fork.
    package func obstacleToStackFork(drivers: [DriverName]) -> String? {
        guard status.phase == .running || isDormant else { return "it is not running yet" }
        if spec.runtime?.dockerSocket != nil { return "it has the Docker socket" }
        if spec.kernelSharing?.targets.isEmpty == false { return "it runs in the kernel of another container" }
        var machine = self
        machine.spec.forksVolumes = true
        do { try machine.checkForkable(drivers: drivers, isSnapshot: false) } catch { return error.message }
        return nil
    }
}
