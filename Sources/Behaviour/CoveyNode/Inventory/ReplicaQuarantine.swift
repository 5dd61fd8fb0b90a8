internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Turns the copy of another node's VM into a quarantined root disk and quarantined volumes.
struct ReplicaQuarantine: Sendable {
    let inventory: NodeInventory
    let disks: any MachineDiskStore

    /// Takes what is left of a damaged copy too, since its other disks may be sound.
    func take(_ copy: StoredCopy, of id: MachineID) async throws {
        let node = inventory.node
        let digest = try await node.pool.run { try copy.settle()?.imageDigest ?? copy.imageDigest() }
        guard fileExists(copy.path) else { return }
        let (names, owner) = try await node.pool.run { (try listFolder(copy.path), node.notes.read(.vm, "\(id)")) }
        if names.contains(CopyName.root) {
            let directory = "\(node.layout.folder(id))\(NodeInventory.replicaSuffix)-\(node.clock.now().milliseconds)"
            try await node.pool.run { try makeFolder(directory) }
            let origin = if let digest { digest } else { try await imageDigest(of: owner) }
            try await disks.install("\(copy.path)/\(CopyName.root)", at: "\(directory)/root", imageDigest: origin)
        }
        for name in names where name.hasPrefix(CopyName.volumes) {
            let volume = inventory.repositories.inventories.nextID(Volume.self)
            let mount = owner.mounts.first { $0.volumeID.map(CopyName.volume) == name }
            try await inventory.volumes.install("\(copy.path)/\(name)", as: volume)
            try await node.pool.run {
                try node.notes.update(.volume, "\(volume)") { note in
                    note.name = mount?.volume
                    note.tenant = owner.tenant
                }
            }
        }
        try await node.pool.run { try copy.remove() }
    }

    /// Empty if the image is not known here. The disk's file is then still kept.
    private func imageDigest(of note: DataNote) async throws -> String {
        guard let image = note.backing else { return "" }
        return try await ifFound { try await inventory.images.image(image).digest } ?? ""
    }
}
