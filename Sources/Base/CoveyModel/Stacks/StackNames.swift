/// The names of a restored or forked stack's resources. Those of a second stack beside the original begin with its own name.
package struct StackNames: Sendable {
    private let original: String
    package let stack: String
    private let services: [String]

    /// - Parameter name: Nil is the name that it had.
    package init(_ manifest: StackManifest, as name: String?) {
        self.init(of: manifest.name, services: manifest.services, as: name ?? manifest.name)
    }

    package init(of original: String, services: [ReplicatedService], as name: String) {
        self.original = original
        stack = name
        self.services = services.map(\.metadata.name)
    }

    package var isCopy: Bool { stack != original }

    /// The name of a VM, a service or a network.
    package func name(_ old: String) -> String {
        guard isCopy else { return old }
        let rest = old.dropFirst(original.count)
        let hasPrefix = old.hasPrefix(original) && [nil, "-", "_"].contains(rest.first)
        return hasPrefix ? stack + rest : "\(stack)-\(old)"
    }

    /// A replica finds its volume by the name of its service.
    package func volume(_ old: String) -> String {
        guard let service = services.first(where: { old.hasPrefix("\($0)-") }) else { return name(old) }
        return name(service) + old.dropFirst(service.count)
    }

    private func labels(_ old: [String: String]) -> [String: String] {
        guard isCopy else { return old }
        var labels = old
        for key in [Metadata<VirtualMachine>.stackLabel, ComposeLabel.project] where old[key] != nil {
            labels[key] = stack
        }
        labels[ReplicatedService.label] = old[ReplicatedService.label].map(name)
        return labels
    }

    /// The labels of a fork's VM, by which it is found.
    package func labels(ofMember old: [String: String]) -> [String: String] {
        var new = old.stackName == original ? labels(old) : old.withoutOwners
        new[ReplicatedService.label] = nil
        if new.stackName == nil { new[Metadata<VirtualMachine>.stackLabel] = stack }
        return new
    }

    /// The same for a volume or a network. Compose's hash covers the name, so it would offer to create them again.
    package func labels(ofPart old: [String: String]) -> [String: String] {
        labels(ofMember: old).filter { $0.key != ComposeLabel.configurationHash }
    }

    /// The labels of what a restore creates. All of a copy belongs to it, so that it is removed with it.
    package func labels(ofRestored old: [String: String], isMember: Bool) -> [String: String] {
        guard isCopy else { return old }
        var new: [String: String] = isMember ? labels(ofMember: old) : labels(ofPart: old)
        new[ReplicatedService.label] = old[ReplicatedService.label].map(name)
        return new
    }

    package func declaration(_ old: StackDeclaration, keepsClusterPorts: Bool = false) -> StackDeclaration {
        var declaration = StackDeclaration()
        for (workload, after) in old.workloads { declaration.workloads[name(workload)] = after.map(name) }
        declaration.volumes = old.volumes.map(volume)
        declaration.applied = old.applied?.renamed(self, keepsClusterPorts: keepsClusterPorts)
        return declaration
    }
}
