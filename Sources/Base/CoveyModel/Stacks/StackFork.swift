/// What the copy of a stack knows about its fork.
package struct StackFork: Hashable, Codable, Sendable {
    /// The stack that it was forked or restored from.
    package var original: String
    package var requestID: String
    /// Set until the copy is whole. The daemon that makes it keeps moving this; once it passes, the copy is removed.
    package var deadline: Timestamp?
    /// When the copy is removed with its volumes; nil is never.
    package var expiresAt: Timestamp?
    /// What its originals have, and it must never get.
    package var boundary = StackBoundary()
    /// The names of the VMs that the fork creates.
    package var machines: Set<String> = []
    /// Whether its containers show the labels that others discover them by.
    @FalseWhenAbsent package var keepsLabels: Bool = false
    /// Whether a drill has restored it. It then expires without the trash.
    @FalseWhenAbsent package var isDrill: Bool = false

    package init(of original: String, requestID: String) {
        self.original = original
        self.requestID = requestID
    }
}

/// The ways to a stack's data and clients.
package struct StackBoundary: Hashable, Codable, Sendable {
    package var networks: Set<NetworkID> = []
    package var volumes: Set<VolumeID> = []
    /// The host directories that it writes to.
    package var directories: Set<String> = []
    package var clusterPorts: Set<UInt16> = []

    package init() {}

    package mutating func add(_ members: StackMembers) {
        networks.formUnion(members.networks.map(\.metadata.id))
        volumes.formUnion(members.volumes.map(\.metadata.id))
        directories.formUnion(members.specs.flatMap(\.shares).filter(\.holdsData).map(\.hostPath))
        clusterPorts.formUnion(members.specs.flatMap(\.clusterPorts).map(\.hostPort))
    }

    package mutating func formUnion(_ other: StackBoundary) {
        networks.formUnion(other.networks)
        volumes.formUnion(other.volumes)
        directories.formUnion(other.directories)
        clusterPorts.formUnion(other.clusterPorts)
    }

    /// What of a spec crosses it, for people; nil if nothing does.
    ///
    /// - Parameter realPaths: Its directories and the spec's without symbolic links, by their paths.
    package func crossing(by spec: MachineSpec, realPaths: [String: String] = [:]) -> String? {
        if let joined = spec.networks.first(where: { $0.networkID.map(networks.contains) == true }) {
            return "the original's network \(joined.network)"
        }
        if let mount = spec.declaredVolumes.first(where: { $0.volumeID.map(volumes.contains) == true }) {
            return "the original's volume \(mount.volume)"
        }
        for share in spec.shares where share.holdsData {
            var real: SharedFolder = share
            real.hostPath = realPaths[share.hostPath] ?? share.hostPath
            let shared: String? = directories.sorted().first {
                share.overlaps($0) || real.overlaps(realPaths[$0] ?? $0)
            }
            guard let directory = shared else { continue }
            return "write access to the original's directory \(directory)"
        }
        if let port = spec.clusterPorts.first(where: { clusterPorts.contains($0.hostPort) }) {
            return "the original's cluster port \(port.hostPort)"
        }
        if spec.runtime?.dockerSocket != nil { return "the Docker socket" }
        return spec.runtime?.reachesHost == true ? "access to the host" : nil
    }
}

extension SharedFolder {
    /// Whether a VM keeps data in it.
    package var holdsData: Bool { !readOnly && !isHostSetting && !isNull }

    /// Whether it is, contains or is inside a host directory.
    package func overlaps(_ directory: String) -> Bool {
        let own = hostPath.split(separator: "/")
        let other = directory.split(separator: "/")
        return own.starts(with: other) || other.starts(with: own)
    }
}

/// The request to remove a stack. It lists what it removes, so whatever joins the stack afterwards stays.
package struct StackRemoval: Hashable, Codable, Sendable {
    /// The name of its VMs' ``DeletionReason``.
    package var reason: String
    package var machines: Set<MachineID> = []
    package var services: Set<ServiceID> = []
    package var volumes: Set<VolumeID> = []
    package var networks: Set<NetworkID> = []
    /// What may happen to the volumes' data; nil is ``Disposal/keep``.
    package var disposal: Disposal?
    /// When it was last requested. A refusal from before that is tried again at once.
    package var requestedAt: Timestamp?
    /// Why it waits for room in the trash.
    package var obstacle: String?

    package init(because reason: DeletionReason) { self.reason = reason.rawValue }
}

/// What one node copies for the fork of a stack. The records of the copies exist.
package struct StackForkShare: Hashable, Codable, Sendable {
    package struct Machine: Hashable, Codable, Sendable {
        package var original: MachineID
        package var copy: MachineID
        /// The template that its memory becomes; nil if the copy boots.
        package var template: TemplateID?

        package init(original: MachineID, copy: MachineID, template: TemplateID?) {
            self.original = original
            self.copy = copy
            self.template = template
        }
    }

    package struct Disk: Hashable, Codable, Sendable {
        package var original: VolumeID
        package var copy: VolumeID

        package init(original: VolumeID, copy: VolumeID) {
            self.original = original
            self.copy = copy
        }
    }

    package var machines: [Machine] = []
    package var volumes: [Disk] = []
    /// The operations of all nodes.
    package var peers: [OperationID] = []
    /// See ``MachineOrigin/peers``.
    package var addresses: [IPAddress] = []

    package init() {}
}

extension StackRecord {
    /// Completes "stack shop …" while its fork or its removal is under way.
    package var unfinished: String? {
        spec.removal != nil ? "is being removed" : spec.fork?.deadline != nil ? "is still being forked" : nil
    }

    /// Errors: ``ErrorCode/conflict`` while its fork or its removal is under way.
    package func requireSettled() throws(CoveyError) {
        guard let unfinished else { return }
        throw CoveyError(
            .conflict, "stack \(metadata.name) \(unfinished)", remedy: "try again when that has finished",
            resource: ResourceReference("stack", metadata.name), retryable: true)
    }

    /// Checks that an existing VM or service may join it. Errors: ``ErrorCode/conflict`` if a TTL would then delete it.
    package func checkJoin() throws(CoveyError) {
        guard spec.fork?.expiresAt != nil else { return }
        throw CoveyError(
            .conflict, "stack \(metadata.name) has a TTL, which would delete an existing VM or service that joins it",
            remedy: "remove the TTL first: covey stack set \(metadata.name) --ttl none",
            resource: ResourceReference("stack", metadata.name))
    }

    /// The labels that a new VM gets in it.
    package func labels(for wanted: [String: String]) -> [String: String] {
        spec.fork?.keepsLabels == false ? wanted.hiddenFromDiscovery : wanted
    }

    /// Keeps a new or changed VM of a copy from its original. Errors: ``ErrorCode/denied``, ``ErrorCode/conflict``.
    ///
    /// - Parameter realPaths: See ``StackBoundary/crossing(by:realPaths:)``.
    package func confine(_ machine: inout MachineSpec, realPaths: [String: String]) throws(CoveyError) {
        try requireSettled()
        guard let fork = spec.fork else { return }
        if let crossing = fork.boundary.crossing(by: machine, realPaths: realPaths) {
            throw CoveyError(
                .denied, "stack \(metadata.name) is a copy of \(fork.original), so its VMs cannot have \(crossing)",
                remedy: "give the copy one of its own, or omit it", resource: ResourceReference("stack", metadata.name))
        }
        machine.runtime?.kernelSharing?.scope = metadata.name
    }
}
