/// The request that creates the VM of a backup again. It lacks the image, kernel and volumes.
package struct RestoredMachine: Sendable {
    @Boxed package var request: MachineRequest
    /// What differs from the original, for people.
    package private(set) var notes: [String] = []
    /// Whether the root disk has the request's files, perhaps changed since, so that they must not be written again.
    package let hasFiles: Bool
    /// Whether it has another name than the original.
    package let isCopy: Bool
    /// Whether it must stay stopped: without its directories, a database would start on an empty one.
    package let lacksDirectory: Bool

    /// The VM as it was, but stopped, and without anything that deletes it or gives it access to the host,
    /// except its directories.
    package init(_ manifest: BackupManifest, name: String, isInCluster: Bool, terms: RestoreTerms = RestoreTerms()) {
        let original = manifest.machine
        let spec = original.spec
        // A copy beside the original must not take its place in a stack, or its DNS names.
        let isReplacement = name == original.metadata.name && spec.service == nil
        hasFiles = original.status.hasFiles == true || original.status.copiedFrom != nil
        isCopy = name != original.metadata.name
        let shares: (kept: [SharedFolder], dropped: [SharedFolder]) = terms.shares(of: original)
        lacksDirectory = !shares.dropped.allSatisfy { $0.isHostSetting || $0.isNull }
        request = MachineRequest(settingsOf: spec)
        request.name = name
        request.noStart = true
        request.disk = manifest.contents.rootDisk
        request.labels = isReplacement ? original.metadata.labels : original.metadata.copiedLabels
        request.labels[Pool.label] = nil
        request.labels[ReplicatedService.label] = nil
        // A stack compares its file with them.
        if hasFiles { request.files = isReplacement ? spec.files.filter { $0.content != nil } : [] }
        request.networks = spec.networks.map { old in
            var attachment = NetworkAttachment(network: old.network)
            if isReplacement { attachment.aliases = old.aliases }
            return attachment
        }
        request.runtime?.dockerSocket = nil
        request.runtime?.kernelSharing = spec.kernelSharing.map { _ in KernelSharing() }
        request.placement = (isInCluster ? spec.placement : spec.placement?.inherited) ?? Placement()
        request.placement.node = nil
        request.placement.nodeID = nil
        if request.placement.strategy == .manual { request.placement.strategy = nil }
        request.shares = shares.kept

        notes = shares.dropped.map { "the shared directory \($0.hostPath) is dropped" }
        if spec.scratch != nil { notes.append("its scratch disk is empty") }
        if isCopy { notes += request.confine(copyOf: spec, isService: false, terms) }
        if let service = spec.service, !isCopy, !request.clusterPorts.isEmpty {
            note(unpublished: request.clusterPorts, because: "they belong to service \(service.name)")
            request.clusterPorts = []
        }
        if spec.runtime?.dockerSocket != nil { notes.append("the Docker socket is not restored") }
        if spec.kernelSharing?.targets.isEmpty == false { notes.append("it joins no other container's namespace") }
        if spec.isHighlyAvailable, !isInCluster, !isCopy {
            notes.append("failover is off, since this host is in no cluster")
        }
        if spec.backups != nil && !terms.options.keeps.contains(.backups) || spec.snapshots != nil {
            notes.append("its schedules are not restored: see covey backup schedule and covey snapshot schedule")
        }
    }

    /// Makes it a VM that reaches nothing, and that the daemon deletes when it stops, or at the latest after `limit`.
    package mutating func isolate(for limit: Duration) {
        request.networks = []
        request.ports = []
        request.clusterPorts = []
        request.egress = nil
        request.networkLimit = nil
        request.labels = [:]
        request.annotations = nil
        request.placement = Placement()
        request.restart = .never
        request.protected = false
        request.startAtBoot = false
        request.claimsAtStart = false
        request.idleStop = nil
        request.idle = nil
        request.removeWhenStopped = true
        request.ttl = limit
        notes = []
    }

    /// Gives up its host ports. Returns false if it has none.
    package mutating func dropPorts(because reason: String) -> Bool {
        let ports = request.ports + request.clusterPorts
        guard !ports.isEmpty else { return false }
        note(unpublished: ports, because: reason)
        request.ports = []
        request.clusterPorts = []
        return true
    }

    package mutating func note(unpublished ports: [PublishedPort], because reason: String) {
        notes.append("its ports are not published (\(ports.map(\.description).joined(separator: ", "))): \(reason)")
    }

    package mutating func note(_ text: String) { notes.append(text) }
}
