internal import CoveyModel

/// What a VM has that others can share, and which VMs therefore belong in one kernel.
struct KernelTies: Sendable {
    enum Tie: Equatable {
        /// They cannot run in two kernels. The text names what they share.
        case required(String)
        /// They can, but without common locks.
        case preferred
    }

    let machine: VirtualMachine
    /// Whether it writes to each volume.
    var volumes: [VolumeID: Bool] = [:]
    /// Whether it writes to each host path, which has no symbolic links.
    var paths: [String: Bool] = [:]
    var targets: Set<MachineID>

    var id: MachineID { machine.metadata.id }
    var name: String { machine.metadata.name }

    /// - Parameter hostPaths: The real path of each share.
    init(_ machine: VirtualMachine, hostPaths: [String]) {
        self.machine = machine
        targets = machine.spec.kernelSharing?.targets ?? []
        for mount in machine.spec.declaredVolumes {
            if let id = mount.volumeID { volumes[id] = !mount.readOnly }
        }
        for (share, path) in zip(machine.spec.shares, hostPaths) where !share.isNull {
            paths[path] = paths[path] == true || !share.readOnly
        }
    }

    func mayShareKernel(with other: KernelTies) -> Bool {
        machine.metadata.tenant == other.machine.metadata.tenant
            && machine.spec.mayShareKernel(with: other.machine.spec)
    }

    func tie(to other: KernelTies) -> Tie? {
        guard id != other.id, mayShareKernel(with: other) else { return nil }
        if targets.contains(other.id) { return .required("a namespace") }
        for mount in machine.spec.declaredVolumes {
            guard let id = mount.volumeID, let writes = other.volumes[id], writes || volumes[id] == true else {
                continue
            }
            return .required("volume \(mount.volume)")
        }
        if let path = paths.keys.sorted().first(where: { paths[$0] == true && other.paths[$0] == true }) {
            return .required(path)
        }
        let hasReader = paths.contains { path, writes in other.paths[path] == !writes }
        return hasReader || commonWrites(with: other) != nil || other.targets.contains(id) ? .preferred : nil
    }

    /// A host path that both can write to; nil if there is none.
    func commonWrites(with other: KernelTies) -> String? {
        for (own, writes) in paths where writes {
            for (theirs, writes) in other.paths where writes {
                if own.subpath(below: theirs) != nil { return own }
                if theirs.subpath(below: own) != nil { return theirs }
            }
        }
        return nil
    }

    /// The VMs that it is tied to, directly or through others, the nearest first. Stopped ones count: they would later
    /// have to join two kernels.
    func group(among others: [KernelTies]) -> [KernelTies] {
        var group = [self]
        var rest = others.filter { $0.id != id }
        var next = 0
        while next < group.count {
            let tied = rest.filter { group[next].tie(to: $0) != nil }
            let ids = Set(tied.map(\.id))
            rest.removeAll { ids.contains($0.id) }
            group += tied
            next += 1
        }
        return Array(group.dropFirst())
    }
}

extension String {
    /// What follows a directory in this path: empty, or a path with a leading slash. Nil if it is not within it.
    func subpath(below directory: String) -> String? {
        if self == directory { return "" }
        let prefix = directory == "/" ? "" : directory
        return utf8.starts(with: "\(prefix)/".utf8) ? String(Substring(utf8.dropFirst(prefix.utf8.count))) : nil
    }
}

extension SharedFolder {
    /// Whether it hides a file of the image. The guest uses its own device for that.
    var isNull: Bool { bind && hostPath == "/dev/null" }
}
