internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Turns the copy of another node's VM or volume into a quarantined root disk and quarantined volumes.
struct ReplicaQuarantine: Sendable {
    let inventory: NodeInventory
    let disks: any MachineDiskStore
    let volumes: VolumeCopies

    private var node: NodeContext { inventory.node }

    /// Takes what is left of a damaged copy too, since its other disks may be sound. The caller has the copy's turn.
    func take(_ copy: StoredCopy, of id: MachineID) async throws {
        let digest = try await node.pool.run { try copy.settle()?.imageDigest ?? copy.imageDigest() }
        guard fileExists(copy.path) else { return }
        try await volumes.keepNamed(in: copy, of: id)
        let owner = try await node.pool.run { node.notes.read(.vm, "\(id)") }
        if fileExists("\(copy.path)/\(CopyName.root)") {
            let directory = "\(node.layout.folder(id))\(NodeInventory.replicaSuffix)-\(node.clock.now().milliseconds)"
            try await node.pool.run { try makeFolder(directory) }
            let origin = if let digest { digest } else { try await imageDigest(of: owner) }
            try await disks.install("\(copy.path)/\(CopyName.root)", at: "\(directory)/root", imageDigest: origin)
        }
        try await takeVolumes(of: copy, owner)
    }

    /// Leaves out a file that lives on as a volume, or as a volume's replica.
    func takeVolumes(of copy: StoredCopy, _ owner: DataNote) async throws {
        for name in try await node.pool.run({ fileExists(copy.path) ? try listFolder(copy.path) : [] }) {
            let path = "\(copy.path)/\(name)"
            guard let old = CopyName.volumeID(in: name), try await !node.pool.run({ try FileIdentity(path).isShared })
            else { continue }
            let volume = inventory.repositories.inventories.nextID(Volume.self)
            try await inventory.volumes.install(path, as: volume)
            try await node.pool.run { try node.notes.update(.volume, "\(volume)") { $0 = owner.note(ofVolume: old) } }
        }
        try await node.gate.discard(.copy(copy, owner), because: .installed)
    }

    /// Empty if the image is not known here. The disk's file is then still kept.
    private func imageDigest(of note: DataNote) async throws -> String {
        guard let image = note.backing else { return "" }
        return try await ifFound { try await inventory.images.image(image).digest } ?? ""
    }
}
