internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage

/// Provides a volume's content as of one instant, for a copy or an export.
struct VolumeReader: Sendable {
    /// A raw file that does not change while it is in use.
    struct Content: Sendable {
        let path: String
        /// Whether it is a temporary copy, and so may be linked as another volume.
        let isCopy: Bool
    }

    let records: Volumes
    let machines: NodeMachines
    let library: any VolumeLibrary
    let leases: DiskLeases
    let copies: DiskCopies

    /// Without a running writer, `body` gets the volume's own file, and no writer starts until it returns.
    /// Errors: ``ErrorCode/conflict`` while `covey cp` writes to it; those of ``DiskCopies`` with a running writer.
    func withContent<T: Sendable>(
        of id: VolumeID, progress: @escaping DiskCopies.Progress = { _, _ in },
        _ body: (Content) async throws -> T
    ) async throws -> T {
        let writer: MachineID
        do {
            let lease = try leases.acquireForReading([id: try await records.get(id).metadata.name])
            defer { lease.release() }
            let volume = try await records.get(id)
            guard let running = try await runningWriter(of: volume) else {
                return try await body(Content(path: try await library.volume(id).path, isCopy: false))
            }
            writer = running.metadata.id
        }
        return try await copies.withCopies(of: writer, .volume(id), progress: progress) { disks in
            guard let path = disks.volumes[id] else { throw CoveyError(.internalError, "volume \(id) was not copied") }
            return try await body(Content(path: path, isCopy: true))
        }
    }

    /// A suspended VM is none: it has flushed its disks, and waits for the lease before it resumes.
    private func runningWriter(of volume: Volume) async throws -> VirtualMachine? {
        for user in volume.spec.attachments where !user.readOnly {
            let machine = try await ifFound { try await machines.get(user.machine) }
            if machine?.status.phase.holdsNothing == false { return machine }
        }
        return nil
    }
}
