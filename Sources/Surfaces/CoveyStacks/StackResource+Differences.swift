internal import CoveyModel

extension StackResource {
    static let healthKeys = MachineField.all.map(\.key.name).filter { $0.hasPrefix("health") }

    /// All that changes if an existing resource gets what this one declares, in the order of the kind's fields.
    func differences(from existing: StackResource) -> [StackStep.Difference] {
        var wanted = fields
        func differs(_ key: String) -> Bool {
            guard let field = kind.field(key), field.isCompared, let value = wanted[key] else { return false }
            return !field.isFulfilled(value, by: existing.fields[key])
        }
        // Keys that cannot stay without another.
        let none = StackValue.text("none")
        if wanted["onPartition"] == .text(PartitionPolicy.keep.rawValue) {
            wanted["replicate"] = wanted["replicate"] ?? none
        }
        if wanted["replicate"] == none { wanted["maxReplicaAge"] = wanted["maxReplicaAge"] ?? none }
        // Without a health check, its action has no meaning.
        if wanted["health"] == none { wanted["healthAction"] = nil }

        var fixed = Set(kind == .services ? [] : kind.fields.filter(\.isFixed).map(\.name))
        if kind == .machines, differs("cpus"), existing.fields["cpuLimit"] != nil, !fixed.contains(where: differs) {
            // A VM whose CPUs are changed in place loses its limit.
            if wanted["cpuLimit"] == nil {
                wanted["cpuLimit"] = .unset
                fixed.remove("cpuLimit")
            } else {
                fixed.insert("cpus")
            }
        }
        let replacesMachines =
            kind == .services ? MachineField.all.contains { differs($0.key.name) } : fixed.contains(where: differs)
        return kind.fields.compactMap { field in
            let name = field.name
            // Their contents cannot be compared, so new VMs get them as they are now.
            let isReadAgain = replacesMachines && ["files", "userData"].contains(name)
            guard let value = wanted[name], differs(name) || isReadAgain && value != field.reset else { return nil }
            return StackStep.Difference(
                field: name, from: existing.fields[name], to: value, isFixed: differs(name) && fixed.contains(name))
        }
    }
}

extension StackField {
    /// The value that `!reset` stands for; nil if the daemon chooses the default, or the key is not stored.
    var reset: StackValue? { isCompared && name != "networks" ? standard ?? empty : nil }
}
