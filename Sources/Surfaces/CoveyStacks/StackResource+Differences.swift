internal import CoveyModel

extension StackResource {
    static let healthKeys = MachineField.all.map(\.key.name).filter { $0.hasPrefix("health") }

    /// All that changes if an existing resource gets what this one declares, in the order of the kind's fields.
    ///
    /// - Parameter hasNewImage: Whether the name of its image is to mean another image.
    func differences(from existing: StackResource, hasNewImage: Bool = false) -> [StackStep.Difference] {
        var wanted = fields
        func differs(_ key: String) -> Bool {
            guard let field = kind.field(key), field.isCompared, let value = wanted[key] else { return false }
            if key == "image", hasNewImage { return true }
            return !field.isFulfilled(value, by: existing.fields[key]) || !edited(key, since: existing).isEmpty
        }
        // Keys that cannot stay without another.
        let none = StackValue.text("none")
        if wanted["onPartition"] == .text(PartitionPolicy.keep.rawValue) {
            wanted["replicate"] = wanted["replicate"] ?? none
        }
        if wanted["replicate"] == none { wanted["maxReplicaAge"] = wanted["maxReplicaAge"] ?? none }
        // Without a health check, its action has no meaning.
        if wanted["health"] ?? existing.fields["health"] ?? none == none { wanted["healthAction"] = nil }

        var fixed = Set(kind == .services ? [] : kind.fields.filter(\.isFixed).map(\.name))
        // Only a new root disk can be smaller.
        if kind == .machines, wanted["disk"]?.isSmaller(than: existing.fields["disk"]) == true { fixed.insert("disk") }
        if kind == .machines, differs("cpus"), existing.fields["cpuLimit"] != nil, !fixed.contains(where: differs) {
            // A VM whose CPUs are changed in place loses its limit.
            if wanted["cpuLimit"] == nil {
                wanted["cpuLimit"] = .unset
                fixed.remove("cpuLimit")
            } else {
                fixed.insert("cpus")
            }
        }
        return kind.fields.compactMap { field in
            let name = field.name
            guard let value = wanted[name], differs(name) else { return nil }
            return StackStep.Difference(
                field: name, from: existing.fields[name], to: value, isFixed: fixed.contains(name))
        }
    }

    /// The guest paths of `files` or of `userData` that an existing VM has with other contents or another mode.
    package func edited(_ key: String, since existing: StackResource) -> [String] {
        let paths: [String] =
            switch key {
            case "files": items(key).compactMap { HostFile($0)?.target }
            case "userData" where fields[key] != .unset: ["\(HostFile.seedDirectory)/user-data"]
            case _: []
            }
        let present = Set(existing.items("files").compactMap { HostFile($0)?.target })
        return paths.filter {
            present.contains($0) && fileStamps[$0] ?? existing.fileStamps[$0] != existing.fileStamps[$0]
        }
    }
}

extension StackValue {
    /// Whether both are sizes, and this is the smaller one.
    func isSmaller(than other: StackValue?) -> Bool {
        guard let own = ByteCount(shown), let other = other.flatMap({ ByteCount($0.shown) }) else { return false }
        return own < other
    }
}

extension StackField {
    /// The value that `!reset` stands for; nil if the daemon chooses the default, or the key is not stored.
    var reset: StackValue? { isCompared && name != "networks" ? standard ?? empty : nil }
}
