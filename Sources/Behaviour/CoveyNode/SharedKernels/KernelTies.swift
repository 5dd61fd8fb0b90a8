internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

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
    /// Those of the paths that are single files.
    private(set) var files: Set<String> = []
    /// Those of the paths in which it needs locks in common with other writers.
    private(set) var lockedPaths: Set<String> = []
    var targets: Set<MachineID>

    var id: MachineID { machine.metadata.id }
    var name: String { machine.metadata.name }
    var memory: ByteCount { machine.spec.memory }

    /// - Parameter sources: What each share leads to.
    init(_ machine: VirtualMachine, sources: [ShareSource?]) {
        self.machine = machine
        targets = machine.spec.kernelSharing?.targets ?? []
        for mount in machine.spec.declaredVolumes {
            if let id = mount.volumeID { volumes[id] = !mount.readOnly }
        }
        for (share, source) in zip(machine.spec.shares, sources) where !share.isNull && !share.isHostSetting {
            let path = source?.path ?? share.hostPath
            paths[path] = paths[path] == true || !share.readOnly
            if source?.isFile == true { files.insert(path) }
            if machine.needsLocks(in: share) { lockedPaths.insert(path) }
        }
    }

    func mayShareKernel(with other: KernelTies) -> Bool {
        id != other.id && machine.metadata.tenant == other.machine.metadata.tenant
            && machine.spec.mayShareKernel(with: other.machine.spec)
    }

    /// What puts the two into one group.
    func tie(to other: KernelTies) -> Tie? {
        guard mayShareKernel(with: other) else { return nil }
        if targets.contains(other.id) { return .required("a namespace") }
        for mount in machine.spec.declaredVolumes {
            guard let id = mount.volumeID, let own = volumes[id], let theirs = other.volumes[id], own || theirs else {
                continue
            }
            return .required("volume \(mount.volume)")
        }
        if let path = paths.keys.sorted().first(where: { paths[$0] == true && other.paths[$0] == true }) {
            return .required(path)
        }
        return commonWrites(with: other) != nil || other.targets.contains(id) ? .preferred : nil
    }

    /// The volumes that it only reads and the other writes to, if nothing else requires them to share a kernel.
    func volumesRead(from other: KernelTies) -> Set<VolumeID> {
        let read = Set(volumes.filter { !$0.value && other.volumes[$0.key] == true }.keys)
        var rest = self
        rest.volumes = volumes.filter { !read.contains($0.key) }
        if case .required = rest.tie(to: other) { return [] }
        return read
    }

    /// A host path that both can write to; nil if there is none.
    func commonWrites(with other: KernelTies) -> String? {
        paths.filter(\.value).keys.sorted().lazy.compactMap(other.written(overlapping:)).first
    }

    /// A host path that it only reads and the other writes to; nil if there is none. A single file counts only if the other
    /// names it too, so that a database keeps its own VM beside a container that has the whole project.
    func pathRead(from other: KernelTies) -> String? {
        for path in paths.filter({ !$0.value }).keys.sorted() {
            guard let common = other.written(overlapping: path) else { continue }
            if !files.contains(path) || other.paths[path] == true { return common }
        }
        return nil
    }

    /// Whether it would join the other's kernel if it belongs to no group: to have common locks with a writer, or so that
    /// a later writer finds all readers of a volume in one kernel.
    func follows(_ other: KernelTies) -> Bool {
        guard mayShareKernel(with: other) else { return false }
        return pathRead(from: other) != nil || onlyReads && other.onlyReads && sharesVolume(with: other)
    }

    func sharesVolume(with other: KernelTies) -> Bool { volumes.keys.contains { other.volumes[$0] != nil } }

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

    private var onlyReads: Bool { !paths.values.contains(true) && machine.spec.writableVolumes.allSatisfy(\.anonymous) }

    /// The inner one of a path and one that it writes to, if either contains the other.
    private func written(overlapping path: String) -> String? {
        for own in paths.filter(\.value).keys.sorted() {
            if own.subpath(below: path) != nil { return own }
            if path.subpath(below: own) != nil { return path }
        }
        return nil
    }
}
