internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// Copies the disks of a guest whose VMM cannot: the guest is held meanwhile, which is brief with reflinks.
struct HeldDisks: Sendable {
    let idle: IdleDisks

    /// - Parameters:
    ///   - pause: Runs at the beginning of the hold.
    ///   - released: Called when the guest runs again, and the rest needs neither it nor its disks.
    func copy(
        _ copies: [DiskCopy], of machine: VirtualMachine, in vmm: any HoldingVMM, pause: CopyPause?,
        progress: @escaping DiskCopies.Progress, released: () -> Void
    ) async throws {
        let pool = idle.node.pool
        let image = try await idle.image(of: machine)
        try await vmm.whileHeld {
            try await pause?.whileStopped()
            for copy in copies {
                if let source = copy.rawFile {
                    let size = try await pool.run { try FileFacts(source).size }
                    try await SparseFile.copy(source, to: copy.path, size: size, on: pool) { progress($0, size) }
                } else {
                    // This takes only the changes to the image, into files with an extension beside the path.
                    try await idle.disks.copy(
                        from: idle.node.layout.disk(machine.metadata.id), to: copy.path, over: image)
                }
            }
        }
        await pause?.ended()
        released()
        for copy in copies where copy.rawFile == nil {
            try await idle.flatten(copy.path, of: machine, to: copy.path)
            try await idle.node.gate.discard(.disk(copy.path), because: .temporary)
        }
    }
}
