extension MachineSpec {
    /// The volumes that it may write to, claimed or not, except those that are being detached.
    package var writableVolumes: [VolumeMount] { declaredVolumes.filter { !$0.readOnly && !$0.leaving } }

    /// Adds a volume that a machine sees from its next start on; one that it has so already changes nothing.
    ///
    /// - Parameters:
    ///   - mount: With its id.
    ///   - name: The machine's, for messages.
    ///   - limit: So many volumes fit into a machine.
    /// - Returns: Whether it is new.
    /// - Throws: ``ErrorCode/conflict`` where another disk is at the path, or the machine has the volume otherwise;
    ///   ``ErrorCode/exhausted`` where there are too many.
    @discardableResult
    package mutating func attach(
        _ mount: VolumeMount, to name: String, limit: Int
    ) throws(CoveyError) -> Bool {
        let machine = ResourceReference("vm", name)
        if let same = volumes.first(where: { $0.volumeID == mount.volumeID }) {
            guard !same.leaving else {
                throw CoveyError(
                    .conflict, "volume \(mount.volume) is being detached from vm \(name)",
                    remedy: "wait until it is detached: covey volume inspect \(mount.volume)",
                    resource: ResourceReference("volume", mount.volume), retryable: true)
            }
            if same.path == mount.path && same.readOnly == mount.readOnly { return false }
            throw CoveyError(
                .conflict, "volume \(mount.volume) is already attached to vm \(name) at \(same.path)",
                remedy: "detach it first: covey volume detach \(mount.volume) \(name)",
                resource: ResourceReference("volume", mount.volume))
        }
        if let same = volumes.first(where: { $0.path == mount.path }) {
            throw CoveyError(
                .conflict, "vm \(name) already has volume \(same.volume) at \(same.path)",
                remedy: "choose another path", resource: machine)
        }
        if scratch?.path == mount.path {
            throw CoveyError(
                .conflict, "vm \(name) has its scratch disk at \(mount.path)", remedy: "choose another path",
                resource: machine)
        }
        if runtime?.tmpfs.contains(where: { $0.path == mount.path }) == true {
            throw CoveyError(
                .conflict, "vm \(name) has a tmpfs at \(mount.path)", remedy: "choose another path", resource: machine)
        }
        if let folder = shares.first(where: { $0.path == mount.path }) {
            throw CoveyError(
                .conflict, "vm \(name) has the shared directory \(folder.hostPath) at \(mount.path)",
                remedy: "choose another path", resource: machine)
        }
        guard volumes.count < limit else {
            throw CoveyError(
                .exhausted, "vm \(name) already has the maximum of \(limit) volumes", remedy: "detach one first",
                resource: machine)
        }
        volumes.append(mount)
        return true
    }

    /// Notes that a volume is being taken away while the machine runs.
    package mutating func leave(_ id: VolumeID) {
        for index in volumes.indices where volumes[index].volumeID == id { volumes[index].leaving = true }
    }

    /// Takes a volume away, by its name or id. Errors: ``ErrorCode/notFound`` where the machine has it not.
    package mutating func detach(_ volume: String, from name: String) throws(CoveyError) {
        let before = volumes.count
        volumes.removeAll { $0.volume == volume || $0.volumeID?.description == volume }
        guard volumes.count == before else { return }
        throw CoveyError(
            .notFound, "volume \(volume) is not attached to vm \(name)",
            remedy: volumes.isEmpty
                ? "it has no volumes" : "it has \(volumes.map(\.volume).joined(separator: ", "))",
            resource: ResourceReference("volume", volume))
    }
}
