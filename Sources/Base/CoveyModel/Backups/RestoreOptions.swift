/// What a restore gives a copy, and where it puts host directories.
package struct RestoreOptions: CopyOptions, Hashable {
    package var keeps: Set<StackForkOptions.Grant> = []
    package var egress: EgressPolicy?
    package var directories: [String: String] = [:]
    /// Whether the caller accepts the places of the directories that ``directories`` does not name.
    package var acceptsDirectories: Bool = false
    /// The directories and the lacking members that it does without.
    package var exclude: [String] = []

    package init() {}

    /// Errors: ``ErrorCode/invalid``.
    package func check(isCopy: Bool) throws(CoveyError) {
        try checkCopy()
        try BackupScope(exclude: exclude).check()
        guard !isCopy, egress != nil || !keeps.isEmpty else { return }
        throw CoveyError(.invalid, "--keep and --egress are for a copy", remedy: "omit them, or add --as NAME")
    }
}

/// A place on the host that a restore would use.
package struct DirectoryProposal: Hashable, Sendable {
    /// Where it was.
    package var path: String
    package var target: String
    /// Whether data is written there. Otherwise it is only mounted.
    package var isWritten: Bool

    package init(path: String, target: String, isWritten: Bool) {
        self.path = path
        self.target = target
        self.isWritten = isWritten
    }
}

/// What a restore makes of the VMs of a backup.
package struct RestoreTerms: Sendable {
    package var options: RestoreOptions = RestoreOptions()
    /// The secrets that have hosts.
    package var proxied: Set<String> = []
    /// The host paths that a VM or a service gets, by its old name and then its old paths. The others are dropped.
    package var places: [String: [String: String]] = [:]
    /// Whether it also starts what was stopped.
    package var startsAll: Bool = false
    /// Whether it also starts what had failed.
    package var startsFailed: Bool = false

    package init() {}

    /// A member's shares in their new places, and those that it loses.
    func shares(of machine: VirtualMachine) -> (kept: [SharedFolder], dropped: [SharedFolder]) {
        var kept: [SharedFolder] = []
        var dropped: [SharedFolder] = []
        for var share in machine.spec.shares {
            guard let place = places[machine.metadata.name]?[share.plainHostPath] else {
                dropped.append(share)
                continue
            }
            let wasWritable: Bool = share.holdsData
            share.hostPath = place
            share.readOnly = !wasWritable || !share.holdsData
            kept.append(share)
        }
        return (kept, dropped)
    }
}

extension MachineRequest {
    /// Takes from the restored copy of a VM what the fork of a stack lacks. Returns what that was, for people.
    mutating func confine(copyOf old: MachineSpec, isService: Bool, _ terms: RestoreTerms) -> [String] {
        let keeps: Set<StackForkOptions.Grant> = terms.options.keeps
        var notes: [String] = []
        protected = false
        if !keeps.contains(.labels) { labels = labels.hiddenFromDiscovery }
        if !keeps.contains(.egress) { egress = nil }
        if !keeps.contains(.secrets), let note = runtime?.drop(secrets: terms.proxied, of: old) { notes.append(note) }
        let keepsCluster: Bool = keeps.contains(.clusterPorts)
        ports = isService ? [] : old.loopbackPorts(withClusterPorts: !keepsCluster)
        clusterPorts = (keepsCluster ? clusterPorts : []).map { (old: PublishedPort) -> PublishedPort in
            var port: PublishedPort = old
            port.hostPort = 0
            return port
        }
        if isService, !keepsCluster, !old.clusterPorts.isEmpty {
            notes.append("it has no cluster ports; --keep cluster-ports grants them")
        }
        if old.isHighlyAvailable, !keeps.contains(.replicas) {
            placement.onPartition = nil
            placement.replicateMilliseconds = nil
            placement.maxReplicaAgeMilliseconds = nil
            notes.append("it does not fail over; --keep replicas grants it")
        }
        return notes
    }
}
