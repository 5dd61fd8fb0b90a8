internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem

/// Gives a VM its root disk in a form that its driver can open.
struct RootDiskProvider: Sendable {
    let node: NodeContext
    let disks: any MachineDiskStore
    let images: any ImageLibrary
    let layers: DiskLayers

    /// See ``MachineDiskStore/checkNotLost(of:at:over:)``.
    func checkNotLost(of machine: VirtualMachine, over image: StoredImage) async throws {
        try await disks.checkNotLost(of: machine, at: node.layout.disk(machine.metadata.id), over: image)
    }

    /// Creates, grows or converts the disk. A conversion that fails leaves it as it was.
    func provide(for machine: VirtualMachine, over image: StoredImage, size: ByteCount?, driver: DriverName)
        async throws -> RootDisk
    {
        let path = node.layout.disk(machine.metadata.id)
        let disk = try await disks.provision(at: path, over: image, size: size, for: driver)
        if disk.strategy.usable(by: driver) == disk.strategy { return disk }
        let raw = "\(path).converted"
        try await UndoList.undoingOnFailure { undo in
            undo.add { try await node.pool.run { try removeFile(raw) } }
            try await node.pool.run { try removeFile(raw) }
            try await images.flatten(disk, over: image, to: raw, vm: machine.metadata.name)
            try await disks.replace(at: path, byRawFile: raw, over: image)
        }
        try await layers.collect()
        return try await disks.provision(at: path, over: image, size: size, for: driver)
    }
}
