internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Turns the copy of another node's VM into a quarantined root disk and quarantined volumes.
struct ReplicaQuarantine: Sendable {
    let inventory: NodeInventory
    let disks: any MachineDiskStore

    /// Does nothing unless the copy is complete.
    func take(_ copy: StoredCopy, of id: MachineID) async throws {
        let node = inventory.node
        guard let header = try await node.pool.run({ try copy.settle() }) else { return }
        let (names, owner) = try await node.pool.run { (try listFolder(copy.path), node.notes.read(.vm, "\(id)")) }
        if names.contains(CopyName.root) {
            let directory = "\(node.layout.folder(id))\(NodeInventory.replicaSuffix)-\(node.clock.now().milliseconds)"
            try await node.pool.run { try makeFolder(directory) }
            try await disks.install(
                "\(copy.path)/\(CopyName.root)", at: "\(directory)/root", imageDigest: header.imageDigest)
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
}
