/// The resources that are backed up and restored together.
package struct StackMembers: Sendable {
    package enum Kind: String, Codable, Sendable {
        case stack, compose
        /// A service that is part of no stack.
        case service
    }

    package let name: String
    package private(set) var kind = Kind.stack
    /// Its VMs, without those of its services.
    package private(set) var machines: [VirtualMachine] = []
    package private(set) var services: [ReplicatedService] = []
    package private(set) var replicas: [VirtualMachine] = []
    /// Those that it has created or declared, and those that it mounts.
    package private(set) var volumes: [Volume] = []
    /// Those that it has created, and those that it is on.
    package private(set) var networks: [Network] = []

    /// The VMs and services that it declares, and that exist, even if they are no members.
    private(set) var existing: Set<String> = []

    /// Without members.
    package init(name: String) { self.name = name }

    /// Whether it has neither a VM nor a service.
    package var isEmpty: Bool { machines.isEmpty && services.isEmpty }

    /// Since when it has had its oldest VM or service.
    package var createdAt: Timestamp? {
        (machines.map(\.metadata.createdAt) + services.map(\.metadata.createdAt)).min()
    }

    /// Its VMs, and the templates of its services.
    package var specs: [MachineSpec] { machines.map(\.spec) + services.map(\.spec.current.machine) }

    /// The node with most of its VMs.
    package func leader(among present: Set<NodeID>) -> NodeID? {
        let nodes: [NodeID] = (machines + replicas).compactMap(\.status.node).filter(present.contains).sorted()
        return nodes.max { first, second in nodes.count { $0 == first } < nodes.count { $0 == second } }
    }

    /// Sorts a tenant's resources into stacks, by name.
    package static func all(
        machines: [VirtualMachine], services: [ReplicatedService], volumes: [Volume], networks: [Network],
        records: [StackRecord]
    ) -> [StackMembers] {
        var stacks: [String: StackMembers] = [:]
        var declarers: [String: String] = [:]
        for record in records {
            stacks[record.metadata.name] = StackMembers(name: record.metadata.name)
            for name in record.spec.declaration.workloads.keys { declarers[name] = record.metadata.name }
        }
        for machine in machines where machine.isStackMember {
            let labels = machine.metadata.labels
            guard let name = labels.stackName ?? declarers[machine.metadata.name] else { continue }
            stacks[name, default: StackMembers(name: name)].machines.append(machine)
            if labels[ComposeLabel.project] == name { stacks[name]?.kind = .compose }
        }
        for service in services where !service.spec.deleting {
            let owner = service.metadata.labels.stackName ?? declarers[service.metadata.name]
            let name = owner ?? service.metadata.name
            var stack = stacks[name] ?? StackMembers(name: name)
            if owner != nil || stack.isEmpty, stack.kind != .compose { stack.kind = owner == nil ? .service : .stack }
            stack.services.append(service)
            stack.replicas += machines.filter { $0.spec.service?.id == service.metadata.id }
            stacks[name] = stack
        }
        let names: [String] =
            machines.filter { !$0.spec.deleting }.map(\.metadata.name) + services.map(\.metadata.name)
        for name in names { if let stack = declarers[name] { stacks[stack]?.existing.insert(name) } }
        return stacks.values.sorted { $0.name < $1.name }.map { stack in
            let declared = records.first { $0.metadata.name == stack.name }?.spec.declaration.volumes ?? []
            return stack.adding(volumes, declared: declared, networks)
        }
    }

    private func adding(_ allVolumes: [Volume], declared: [String], _ allNetworks: [Network]) -> StackMembers {
        var stack = self
        let used = specs + replicas.map(\.spec)
        let mounted = used.flatMap(\.declaredVolumes).filter { $0.volumeID != nil }.map(\.volume)
        let names = Set(declared + mounted + services.flatMap { $0.status.volumes + $0.ownVolumes })
        stack.volumes = allVolumes.filter {
            !$0.spec.deleting && (names.contains($0.metadata.name) || $0.metadata.labels.stackName == name)
        }
        let joined = Set(used.flatMap(\.networks).compactMap(\.networkID))
        stack.networks = allNetworks.filter { joined.contains($0.metadata.id) || $0.metadata.labels.stackName == name }
        return stack
    }
}

/// The labels that Docker Compose gives what it creates.
package enum ComposeLabel {
    package static let project = "com.docker.compose.project"
    package static let service = "com.docker.compose.service"
    /// `SERVICE:CONDITION:RESTART,…`.
    package static let dependencies = "com.docker.compose.depends_on"
    /// Compose creates a container again if this differs from its file.
    package static let configurationHash = "com.docker.compose.config-hash"
    package static let oneOff = "com.docker.compose.oneoff"
}

extension [String: String] {
    /// The stack or Compose project that these labels name.
    package var stackName: String? { self[Metadata<VirtualMachine>.stackLabel] ?? self[ComposeLabel.project] }
}

extension VirtualMachine {
    /// False for a VM that something else creates again, or that ends by itself.
    package var isStackMember: Bool {
        spec.service == nil && spec.task == nil && spec.pool == nil && !spec.removeWhenStopped && !spec.deleting
            && metadata.labels[ComposeLabel.oneOff] != "True"
    }
}
