/// What is changed of a machine that exists; what is nil or empty stays.
package struct MachineChange: Hashable, Sendable {
    /// What it reaches outside.
    package var egress: EgressChoice?
    /// Ports that are published from now on, beside those that are.
    package var publish: [PublishedPort] = []
    /// Ports that are not any more.
    package var unpublish: [HostPort] = []
    /// Cluster ports to add.
    package var clusterPorts: [PublishedPort] = []
    /// Cluster ports to remove.
    package var removedClusterPorts: [HostPort] = []
    /// What each interface may send and receive; a limit without any bound takes the limit away.
    package var networkLimit: TrafficLimit?
    /// What each disk may read and write; a limit without any bound takes the limit away.
    package var diskLimit: TrafficLimit?
    /// The networks that it has in place of its own.
    package var networks: [NetworkAttachment]?
    /// The VMM of a stopped VM.
    package var driver: DriverChoice?
    /// The kernel of its next boot. The daemon resolves the name.
    package var kernel: String?
    /// Virtual CPUs.
    package var cpus: Int?
    /// Memory.
    package var memory: ByteCount?
    /// Size of the root disk, which grows and never shrinks.
    package var disk: ByteCount?
    /// Volumes that it has from now on, beside those that it has.
    package var attach: [VolumeMount] = []
    /// Volumes that it has not any more, by name or id.
    package var detach: [String] = []
    /// What happens after a crash.
    package var restart: RestartPolicy?
    /// Labels that it gets.
    package var labels: [String: String] = [:]
    /// Labels that it loses; one that it has not is none.
    package var removedLabels: [String] = []
    /// What it is for; empty takes it away.
    package var description: String?
    /// Environment that its programs get, from the next start on.
    package var environment: [String: String] = [:]
    /// Environment that they get no more.
    package var removedEnvironment: [String] = []
    package var secrets = SecretChange()
    /// How long a stop may take before it is forced.
    package var stopTimeout: Duration?
    /// Whether it may not be deleted.
    package var protected: Bool?
    /// When it ends, starts and counts as well.
    package var life = MachineLifeChange()

    /// A change of nothing.
    package init() {}

    /// Whether nothing is changed.
    package var isEmpty: Bool { self == MachineChange() }

    /// The labels that it leaves a VM with.
    package func labels(after old: [String: String]) -> [String: String] {
        old.filter { !removedLabels.contains($0.key) }.merging(labels) { $1 }
    }

    /// Applies it.
    ///
    /// - Parameters:
    ///   - machine: Of it spec and labels are changed.
    ///   - image: The size of its image, below which no disk goes; nil where not known.
    ///   - volumes: So many volumes a machine has at most.
    ///   - kernel: What ``kernel`` has resolved to.
    /// - Throws: ``ErrorCode/notFound`` for a port that is not published, a volume that it has not;
    ///   ``ErrorCode/invalid`` for what no machine can have, such as a smaller disk; ``ErrorCode/conflict`` for a path
    ///   that is taken; ``ErrorCode/exhausted`` for too many volumes.
    package func apply(
        to machine: inout VirtualMachine, image: ByteCount? = nil, volumes limit: Int, kernel: KernelChoice? = nil
    ) throws(CoveyError) {
        if let kernel { machine.spec.chooseKernel(kernel) }
        // The change applies to all that the VM has declared. What was unclaimed stays so.
        let before = machine.spec
        machine.spec.claimAll()
        defer { machine.spec.unclaim(ports: before.unclaimedPorts.contains, volumes: before.unclaimedVolumes.contains) }
        try applyNetworks(to: &machine.spec)
        try applyDisk(to: &machine, image)
        let name = machine.metadata.name
        for volume in detach { try machine.spec.detach(volume, from: name) }
        for mount in attach { try machine.spec.attach(mount, to: name, limit: limit) }
        for target in secrets.removed where !machine.spec.secrets.contains(where: { $0.target == target }) {
            throw CoveyError(
                .notFound, "vm \(name) has no secret at \(target)",
                remedy: "name its variable or path, which covey vm inspect shows")
        }
        assignValues(to: &machine.spec)
        try machine.spec.checkSecrets()
        machine.metadata.labels = labels(after: machine.metadata.labels)
        try life.apply(to: &machine.spec)
        if driver != nil { try machine.spec.checkAvailability() }
        guard let protected else { return }
        guard !protected || !machine.spec.removeWhenStopped else {
            throw CoveyError(
                .conflict, "vm \(name) was created with --rm and is deleted when it stops",
                remedy: "create a VM without --rm", resource: ResourceReference("vm", name))
        }
        guard !protected || machine.spec.role.allows(.protection) else {
            throw CoveyError(
                .conflict, "vm \(name) belongs to a task or a service, which deletes it",
                remedy: "keep the data in a volume", resource: ResourceReference("vm", name))
        }
        machine.spec.protected = protected
    }

    /// Applies the options that need no check against the current VM. Validation reads them from the result.
    package func assignValues(to spec: inout MachineSpec) {
        if let cpus { (spec.cpus, spec.cpuLimit) = (cpus, nil) }
        if let driver { spec.setDriver(driver) }
        if let memory { spec.memory = memory }
        if let restart { spec.restart = restart }
        if let stopTimeout { spec.stopTimeoutMilliseconds = stopTimeout.wholeMilliseconds }
        if let description { spec.description = description.isEmpty ? nil : description }
        for name in removedEnvironment { spec.environment[name] = nil }
        secrets.apply(to: &spec)
        spec.environment.merge(environment) { $1 }
    }

    private func applyDisk(to machine: inout VirtualMachine, _ image: ByteCount?) throws(CoveyError) {
        if let diskLimit { machine.spec.diskLimit = try MachineChange.limit(diskLimit, "--disk-limit") }
        guard let disk else { return }
        if let present = machine.spec.disk ?? image, disk < present {
            throw CoveyError(
                .invalid,
                "the disk of vm \(machine.metadata.name) is \(present) and cannot shrink to \(disk)",
                remedy: "disks can only grow: use --disk \(present) or more, or create a new VM",
                resource: ResourceReference("vm", machine.metadata.name))
        }
        if machine.spec.disk == nil, disk == image { return }
        machine.spec.disk = disk
    }

    /// Errors: ``ErrorCode/notFound`` for a port that is not published; ``ErrorCode/invalid`` for what no machine can
    /// have.
    private func applyNetworks(to spec: inout MachineSpec) throws(CoveyError) {
        switch egress {
        case nil: break
        case .inherited: spec.egress = nil
        case .policy(let policy):
            try policy.check()
            spec.egress = policy
        }
        try Self.update(&spec.ports, adding: publish, removing: unpublish, kind: "published")
        try Self.update(&spec.clusterPorts, adding: clusterPorts, removing: removedClusterPorts, kind: "cluster")
        try PublishedPort.check(spec.hostPorts)
        if let networkLimit { spec.networkLimit = try MachineChange.limit(networkLimit, "--network-limit") }
        if let networks { spec.networks = networks }
        guard spec.networks.isEmpty, !spec.hostPorts.isEmpty else { return }
        throw CoveyError(
            .invalid, "a VM without a network cannot publish ports", remedy: "attach a network, or unpublish the ports"
        )
    }

    private static func update(
        _ ports: inout [PublishedPort], adding added: [PublishedPort], removing removed: [HostPort], kind: String
    ) throws(CoveyError) {
        for port in removed {
            guard ports.contains(where: { port.names($0) }) else {
                throw CoveyError(
                    .notFound, "port \(port) is not published",
                    remedy: ports.isEmpty
                        ? "the VM has no \(kind) ports"
                        : "it publishes \(ports.map(\.description).joined(separator: ", "))",
                    resource: ResourceReference("port", port.description))
            }
            ports.removeAll { port.names($0) }
        }
        for port in added where !ports.contains(port) { ports.append(port) }
    }

    private static func limit(_ limit: TrafficLimit, _ option: String) throws(CoveyError) -> TrafficLimit? {
        if limit == TrafficLimit() { return nil }
        try limit.check(option)
        return limit
    }
}

extension MachineChange {
    /// Tells it from another change, for recognising a repeat.
    package var fingerprint: String {
        var parts: [String] = []
        if let egress { parts.append("egress \(egress)") }
        parts += publish.map { "publish \($0)" } + unpublish.map { "unpublish \($0)" }
        parts += clusterPorts.map { "cluster port \($0)" } + removedClusterPorts.map { "no cluster port \($0)" }
        for (name, limit) in [("network", networkLimit), ("disk", diskLimit)] {
            guard let limit else { continue }
            let numbers = [limit.bytesPerSecond, limit.operationsPerSecond, limit.burstBytes]
            parts.append("\(name) limit \(numbers.map { $0.map(String.init) ?? "-" }.joined(separator: " "))")
        }
        for attachment in networks ?? [] {
            let choices =
                [
                    attachment.address?.description, attachment.address6?.description, attachment.mac?.description,
                ] + attachment.aliases
            parts.append("on \(attachment.network) \(choices.map { $0 ?? "-" }.joined(separator: " "))")
        }
        if networks == [] { parts.append("on none") }
        if let driver { parts.append("driver \(driver.rawValue)") }
        if let kernel { parts.append("kernel \(kernel)") }
        if let cpus { parts.append("cpus \(cpus)") }
        if let memory { parts.append("memory \(memory)") }
        if let disk { parts.append("disk \(disk)") }
        parts += attach.map { "attach \($0.volume) at \($0.path)\($0.readOnly ? " read-only" : "")" }
        parts += detach.map { "detach \($0)" }
        if let restart { parts.append("restart \(restart)") }
        parts += labels.sorted { $0.key < $1.key }.map { "label \($0.key)=\($0.value)" }
        parts += removedLabels.map { "no label \($0)" }
        if let description { parts.append("description \(description)") }
        if !environment.isEmpty { parts.append("environment \(MachineShape.digest(environment))") }
        parts += removedEnvironment.map { "no variable \($0)" }
        if let stopTimeout { parts.append("stop timeout \(stopTimeout.wholeMilliseconds)") }
        if let protected { parts.append("protected \(protected)") }
        if !secrets.isEmpty { parts.append(secrets.description) }
        if !life.isEmpty { parts.append(life.description) }
        return parts.joined(separator: ", ")
    }
}

/// What a machine reaches outside: what its networks say, or a policy of its own.
package enum EgressChoice: Hashable, Sendable {
    /// What its networks say.
    case inherited
    /// A policy of its own.
    case policy(EgressPolicy)
}

extension EgressChoice: TextCoded {
    /// Reads `network` or a policy. Nil for anything else.
    package init?(_ text: String) {
        if text == "network" {
            self = .inherited
        } else if let policy = EgressPolicy(text) {
            self = .policy(policy)
        } else {
            return nil
        }
    }

    /// The text that ``init(_:)`` reads.
    package var description: String {
        switch self {
        case .inherited: "network"
        case .policy(let policy): policy.description
        }
    }
}

/// A port of the host, as what is published there is named by.
package struct HostPort: Hashable, Sendable, CustomStringConvertible {
    /// The published port, with any port of the machine.
    private let port: PublishedPort

    /// Where a port is published.
    package init(_ port: PublishedPort) { self.port = port }

    /// Reads `[BIND:]PORT[/udp]`, where PORT may be a range; an IPv6 `BIND` stands in brackets. Nil for anything else.
    package static func list(_ text: String) -> [HostPort]? {
        let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let place = parts[0]
        guard let range = place.split(separator: ":", omittingEmptySubsequences: false).last else { return nil }
        let suffix = parts.count == 2 ? "/\(parts[1])" : ""
        return PublishedPort.list("\(place):\(range)\(suffix)").map { $0.map { HostPort($0) } }
    }

    /// Whether it is where a port is published.
    package func names(_ other: PublishedPort) -> Bool {
        port.hostPort == other.hostPort && port.transport == other.transport && port.place == other.place
    }

    /// The text that ``list(_:)`` reads.
    package var description: String {
        let text = port.description
        let suffix = port.transport == .udp ? "/udp" : ""
        return text.dropLast(":\(port.guestPort)\(suffix)".utf8.count) + suffix
    }
}
