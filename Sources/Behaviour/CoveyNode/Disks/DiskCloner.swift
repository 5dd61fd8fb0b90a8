internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem

/// Copies the root disk of a stopped VM, which cannot start meanwhile.
struct DiskCloner: Sendable {
    let node: NodeContext
    let machines: NodeMachines
    let disks: any MachineDiskStore
    let images: any ImageLibrary

    /// Copies a disk into an image.
    func promote(
        _ id: ImageID, _ machine: MachineID, _ name: String, _ base: ImageID, _ progress: @escaping ProgressHandler
    ) async throws -> StoredImage {
        try await node.leases.withRoot(of: machine, named: name, for: .idleCopy) {
            let source = try await machines.get(machine)
            let status = source.status
            guard status.phase == .stopped || status.phase == .failed else {
                throw CoveyError(
                    .conflict, "vm \(name) is \(status.phase.rawValue)", remedy: "stop it first: covey vm stop \(name)",
                    resource: ResourceReference("vm", name))
            }
            try source.require(.idleCopy)
            try source.checkDiskIsWhole()
            guard status.runGeneration > 0 else {
                throw CoveyError(
                    .conflict, "vm \(name) has no disk yet: it was never started",
                    remedy: "use its image, or start it once: covey vm start \(name)",
                    resource: ResourceReference("vm", name))
            }
            let image = try await images.image(base)
            try await disks.checkNotLost(of: source, at: node.layout.disk(machine), over: image)
            // It is there, so this makes nothing but finds it, and attaches what has to be attached.
            let disk = try await disks.create(at: node.layout.disk(machine), over: image, size: nil)
            let made: StoredImage
            do {
                made = try await images.make(id, from: .disk(disk, vm: name, image: image), progress: progress)
            } catch {
                try await disks.release(at: node.layout.disk(machine))
                throw error
            }
            try await disks.release(at: node.layout.disk(machine))
            return made
        }
    }

    /// Copies a disk for a clone. If the source has none yet, the clone's first start creates one from the image.
    /// Errors: ``ErrorCode/conflict`` where the source runs or is gone, ``ErrorCode/exhausted`` on a full disk.
    func copyDisk(of source: MachineSource, to id: MachineID) async throws {
        try await node.leases.withRoot(of: source.machine, named: source.name, for: .idleCopy) {
            let machine = try await present(source)
            try MachineClone.check(machine)
            let hasFiles = try await node.pool.run { fileExists(node.layout.folder(source.machine)) }
            guard hasFiles || machine.needsExistingDisk, let base = machine.spec.imageID else { return }
            let image = try await images.image(base)
            let (from, to) = (node.layout.disk(source.machine), node.layout.disk(id))
            try await disks.checkNotLost(of: machine, at: from, over: image)
            try await node.pool.run { try makeFolder(node.layout.folder(id)) }
            try await node.gate.discard(.disk(to), because: .incomplete)
            try await disks.copy(from: from, to: to, over: image)
            // A deletion that began meanwhile may have taken the disk, or layers that the copy stands on.
            _ = try await present(source)
        }
    }

    /// The machine that a disk is copied of. Errors: ``ErrorCode/conflict`` where it is gone, or about to be.
    private func present(_ source: MachineSource) async throws -> VirtualMachine {
        do {
            let machine = try await machines.get(source.machine)
            if !machine.spec.deleting { return machine }
        } catch let error as CoveyError where error.code == .notFound {}
        throw CoveyError(
            .conflict, "vm \(source.name) was deleted before its disk was copied",
            resource: ResourceReference("vm", source.name))
    }
}
