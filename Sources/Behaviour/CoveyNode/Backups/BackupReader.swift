package import CoveyModel
internal import CoveyRepositories
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Downloads a backup's files to uploads of this node, and turns those of its volumes into volumes.
package struct BackupReader: Sendable {
    private static let largestKernelFile: Int64 = 2 << 30

    private let services: NodeServices
    private var node: NodeContext { services.node }

    init(_ services: NodeServices) { self.services = services }

    /// Errors: ``ErrorCode/unsupported`` on a node without one.
    package func engine() throws(CoveyError) -> any BackupEngine { try services.host.backupEngine() }

    /// - Parameters:
    ///   - disks: The upload that gets the root disk. The volumes are put beside it.
    ///   - kernel: The upload that gets the kernel and its modules; nil skips them.
    ///   - progress: Gets the bytes that were read.
    package func download(
        _ stored: StoredBackup, _ contents: BackupContents, from access: BackupAccess, disks: String, kernel: String?,
        progress: @escaping @Sendable (Int64) -> Void
    ) async throws {
        func exactly(_ size: ByteCount, at path: String) -> BackupArchive.Wanted {
            BackupArchive.Wanted(path: path, sizes: size.bytes...size.bytes)
        }
        var wanted = [BackupArchive.root: exactly(contents.rootDisk, at: services.spool.path(disks))]
        for (index, volume) in contents.volumes.enumerated() {
            wanted[BackupArchive.volume(index)] = exactly(volume.size, at: path(ofVolume: index, in: disks))
        }
        if let path = kernel.map(services.spool.path) {
            wanted[BackupArchive.kernel] = BackupArchive.Wanted(path: path, sizes: 0...Self.largestKernelFile)
            wanted[BackupArchive.modules] = BackupArchive.Wanted(
                path: "\(path).modules", sizes: 0...Self.largestKernelFile)
        }
        let directory = services.spool.directory(disks)
        let free = try await node.pool.run { try freeSpace(in: directory) }
        guard free > stored.backup.size else {
            throw CoveyError(
                .exhausted,
                "the backup needs \(stored.backup.size.rounded), but this node has only \(free.rounded) free",
                remedy: "free space, or use another --node")
        }
        do {
            try await engine().read(stored, from: access) { [wanted] pipe in
                try BackupArchive.read(wanted, from: pipe, progress: progress)
            }
        } catch let error as SystemError where error.isErrno(ENOSPC) {
            throw CoveyError.diskFull("the backup cannot be restored")
        }
    }

    /// Creates a volume from a downloaded file. Errors: ``ErrorCode/conflict`` if its name is taken.
    package func addVolume(_ index: Int, in disks: String, _ metadata: Metadata<Volume>, format: VolumeFormat)
        async throws
    {
        let library = services.host.volumes
        let file = path(ofVolume: index, in: disks)
        try await library.install(file, as: metadata.id)
        defer { services.recorder.note(all: [.volume]) }
        do {
            let stored = try await library.volume(metadata.id)
            var status = VolumeStatus(state: .ready, node: node.id)
            status.size = stored.size
            status.allocated = stored.allocated
            try await services.host.repositories.inventories.add(
                Volume(metadata: metadata, spec: VolumeSpec(size: stored.size, format: format), status: status))
        } catch let error as CoveyError where !error.isOutage {
            try await node.gate.discard(.volume(metadata.id, nil), because: .incomplete)
            throw error
        }
    }

    private func path(ofVolume index: Int, in disks: String) -> String {
        "\(services.spool.directory(disks))/\(BackupArchive.volume(index))"
    }
}
