/// The request that creates a VM or a service of a stack's backup again, with no access to the host but its directories.
package struct RestoredWorkload: Sendable {
    /// The VM, or the service's template.
    @Boxed package private(set) var original: VirtualMachine
    /// Nil for a VM.
    @Boxed package private(set) var service: ReplicatedService?
    /// The part of the backup that has the VM's disks.
    package let part: BackupID?
    package let name: String
    /// It still names the original's image, kernel, and VMs whose namespaces it joins.
    @Boxed package var request: MachineRequest
    /// Whether it is started: it was running, and has all that it needs.
    package private(set) var starts: Bool
    /// Those that must be ready before it starts.
    package private(set) var after: [String] = []
    /// What differs from the original, for people.
    package private(set) var notes: [String] = []
    /// Whether it was running, and lacks something.
    package private(set) var isHeldBack = false

    package var reference: ResourceReference { ResourceReference(service == nil ? "vm" : "service", name) }

    /// All of a stack, each after those that it waits for.
    ///
    /// - Parameter node: The node that gets the data.
    package static func all(
        of manifest: StackManifest, names: StackNames, on node: Node, isInCluster: Bool,
        terms: RestoreTerms = RestoreTerms()
    ) -> [RestoredWorkload] {
        let machines = manifest.machines.filter { $0.resource.spec.service == nil }
        var waiting =
            machines.map { RestoredWorkload($0.resource, nil, part: $0.part, manifest, names, terms) }
            + manifest.services.map { RestoredWorkload($0.template, $0, part: nil, manifest, names, terms) }
        waiting.sort { $0.original.metadata.id < $1.original.metadata.id }
        var ordered: [RestoredWorkload] = []
        while !waiting.isEmpty {
            let open = Set(waiting.map(\.name))
            // Only a forged manifest has a cycle.
            var next = waiting.remove(at: waiting.firstIndex { open.isDisjoint(with: $0.after) } ?? 0)
            next.place(on: node, isInCluster: isInCluster)
            if next.starts, let needed = ordered.first(where: { $0.isHeldBack && next.after.contains($0.name) }) {
                next.holdBack(because: "it waits for \(needed.name)")
            }
            ordered.append(next)
        }
        return ordered
    }

    private init(
        _ original: VirtualMachine, _ service: ReplicatedService?, part: BackupID?, _ manifest: StackManifest,
        _ names: StackNames, _ terms: RestoreTerms
    ) {
        let spec = original.spec
        self.part = part
        name = names.name(original.metadata.name)
        starts = service.map { $0.spec.replicas > 0 } ?? (!original.status.phase.holdsNothing || original.willRunAgain)
        let end: RunEnd? = original.status.lastEnd
        let hasFailed: Bool =
            [.crashed, .vmmDied, .startFailed].contains(end) || end == .programExited && original.status.exitCode != 0
        if terms.startsAll || terms.startsFailed && hasFailed, service == nil { starts = true }
        self.original = original
        self.service = service
        request = MachineRequest(repeating: original)
        request.name = name
        request.labels = names.labels(ofRestored: original.metadata.labels, isMember: true)
        request.noStart = service == nil
        request.ttl = nil
        request.onExpiry = nil
        request.removeWhenStopped = false
        for (index, mount) in request.volumes.enumerated() where mount.volumeID != nil {
            request.volumes[index].volume = names.volume(mount.volume)
        }
        request.networks = spec.networks.map { old in
            let network = manifest.networks.first { $0.metadata.id == old.networkID }?.metadata.name ?? old.network
            var attachment = names.isCopy ? NetworkAttachment(network: names.name(network)) : old
            attachment.network = names.name(network)
            attachment.networkID = nil
            // The members of a copy find each other by the names that they know.
            let isNamed = !names.isCopy || old.aliases.contains(original.metadata.name)
            attachment.aliases = old.aliases + (isNamed ? [] : [original.metadata.name])
            return attachment
        }
        after = manifest.declaration.dependencies(of: original, among: manifest.machines.map(\.resource))
            .map(names.name).filter { [name] in $0 != name }
        dropHostAccess(terms)
        if names.isCopy { for text in request.confine(copyOf: spec, isService: service != nil, terms) { note(text) } }
        if spec.expiresAt != nil { note("its TTL is dropped") }
        if spec.scratch != nil { note("its scratch disk is empty") }
    }

    package mutating func note(_ text: String) { notes.append("\(reference): \(text)") }

    package mutating func dropPorts(because reason: String) {
        let ports = request.ports + request.clusterPorts
        guard !ports.isEmpty else { return }
        noteLoss("its ports are not published (\(ports.map(\.description).joined(separator: ", "))): \(reason)")
        request.ports = []
        request.clusterPorts = []
    }

    /// The same as a note, for something that `docker compose up` is to bring back.
    private mutating func noteLoss(_ text: String) {
        note(text)
        if request.labels[ComposeLabel.configurationHash] != nil { request.labels[ComposeLabel.configurationHash] = "" }
    }

    private mutating func holdBack(because reason: String) {
        if starts { note("it is left stopped, since \(reason)") }
        isHeldBack = starts
        starts = false
    }

    private mutating func dropHostAccess(_ terms: RestoreTerms) {
        let shares: (kept: [SharedFolder], dropped: [SharedFolder]) = terms.shares(of: original)
        for share in shares.dropped { noteLoss("the shared directory \(share.hostPath) is dropped") }
        // Without its directories, a database would start on an empty one.
        if !shares.dropped.allSatisfy({ $0.isHostSetting || $0.isNull }) {
            holdBack(because: "it lacks a shared directory")
        }
        request.shares = shares.kept
        if request.runtime?.dockerSocket != nil { noteLoss("the Docker socket is dropped") }
        if request.runtime?.reachesHost == true { noteLoss("its access to the host is dropped") }
        request.runtime?.dockerSocket = nil
        request.runtime?.reachesHost = false
    }

    /// Gives up the rules that the node of its data cannot follow.
    private mutating func place(on node: Node, isInCluster: Bool) {
        let isFree = isInCluster && service != nil && request.volumes.isEmpty && request.shares.isEmpty
        var placement = request.placement
        if let wanted = placement.node, wanted != node.metadata.name {
            note("it is no longer tied to node \(wanted)")
            placement.node = nil
            if placement.strategy == .manual { placement.strategy = nil }
        }
        if !isFree, placement.nodeLabels?.contains(where: { node.metadata.labels[$0.key] != $0.value }) == true {
            note("its node labels are dropped, since node \(node.metadata.name) lacks them")
            placement.nodeLabels = nil
        }
        if !isFree, placement.spread.contains(where: \.required) {
            note("its spread is no longer required, since all data is on one node")
            for index in placement.spread.indices { placement.spread[index].required = false }
        }
        if !isInCluster, original.spec.isHighlyAvailable, placement.onPartition != nil {
            note("it can fail over only once this host is in a cluster")
        }
        request.placement = placement
    }
}
