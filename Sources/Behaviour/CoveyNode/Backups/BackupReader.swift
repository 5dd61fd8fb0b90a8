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
    ///   - disks: The upload that gets the root disk or the image. The volumes are put beside it.
    ///   - kernel: The upload that gets the kernel and its modules; nil skips them.
    ///   - directories: The upload that gets the archives of the selected directories.
    ///   - progress: Gets the bytes that were read.
    package func download(
        _ stored: StoredBackup, _ selection: BackupSelection, from access: BackupAccess, disks: String, kernel: String?,
        directories: String? = nil, progress: @escaping @Sendable (Int64) -> Void
    ) async throws {
        var wanted: [String: BackupArchive.Wanted] = [:]
        if let sizes = selection.root {
            wanted[BackupArchive.root] = BackupArchive.Wanted(path: services.spool.path(disks), sizes: sizes)
        }
        for (index, sizes) in selection.volumes {
            wanted[BackupArchive.volume(index)] = BackupArchive.Wanted(
                path: path(ofVolume: index, in: disks), sizes: sizes)
        }
        for (index, size) in selection.directories {
            wanted[BackupArchive.directory(index)] = BackupArchive.Wanted(
                path: path(ofDirectory: index, in: directories ?? disks), sizes: size.bytes...size.bytes)
        }
        if let path = kernel.map(services.spool.path) {
            wanted[BackupArchive.kernel] = BackupArchive.Wanted(path: path, sizes: 0...Self.largestKernelFile)
            wanted[BackupArchive.modules] = BackupArchive.Wanted(
                path: "\(path).modules", sizes: 0...Self.largestKernelFile)
        }
        let directory = services.spool.directory(disks)
        let free = try await node.pool.run { try freeSpace(in: directory) }
        guard wanted.isEmpty || free > stored.backup.size else {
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

    /// Makes a downloaded root disk that of a VM of this node that has never run. Idempotent.
    ///
    /// - Parameter original: The VM that had the disk.
    package func installRootDisk(in disks: String, of id: MachineID, original: MachineID) async throws {
        try await installRootDisk(services.spool.path(disks), of: id, original: original)
    }

    /// The same for any raw file.
    func installRootDisk(_ file: String, of id: MachineID, original: MachineID) async throws {
        let writer = services.machines.writer(id)
        let known = try await writer.load()
        guard let imageID = known.spec.imageID else { throw CoveyError(.internalError, "the VM has no image id") }
        try await services.artifacts.wait(for: .image(imageID))
        let image = try await services.host.images.image(imageID)
        let name = known.metadata.name
        try await node.leases.withRoot(of: id, named: name, for: .recovery) {
            let machine = try await writer.load()
            guard !machine.hasOwnDisk, machine.spec.wanted == .stopped else {
                throw CoveyError(
                    .conflict, "vm \(name) was started before its disk was restored",
                    remedy: "remove it with covey rm -f \(name), and repeat the restore")
            }
            try await node.pool.run { [folder = node.layout.folder(id)] in
                try makeFolder(folder)
                try syncFolder(parentFolder(folder))
            }
            try await services.host.disks.replace(
                at: node.layout.disk(id), byRawFile: file, over: image)
            try await writer.updateStatus { $0.copiedFrom = original }
        }
        services.recorder.note(all: [.vm])
    }

    /// What is at a share's host path, with its user's permissions.
    package func examineDirectory(_ place: SharedFolder) async throws -> DirectoryState {
        try await services.host.hostDirectories().examine(place)
    }

    /// The free space of the file system that a path is or would be on.
    package func room(at path: String) async throws -> ByteCount {
        try await node.pool.run { @Sendable () throws -> ByteCount in
            var existing: String = path
            while !fileExists(existing), existing != "/" { existing = parentFolder(existing) }
            return try freeSpace(in: existing)
        }
    }

    /// Makes a directory of a downloaded archive, and removes that. See ``HostDirectories``.
    package func unpackDirectory(_ index: Int, in upload: String, at place: SharedFolder, isFile: Bool, replaces: Bool)
        async throws -> UnpackedDirectory
    {
        let file: String = path(ofDirectory: index, in: upload)
        if place.hostPath.subpath(below: drillFolder) != nil { try await node.pool.run { try makeFolder(drillFolder) } }
        let unpacked: UnpackedDirectory = try await services.host.hostDirectories()
            .unpack(file, at: place, isFile: isFile, replaces: replaces)
        try await node.pool.run { try removeFile(file) }
        return unpacked
    }

    /// See ``HostDirectories``.
    package func undoUnpack(at place: SharedFolder, to before: DirectoryState, aside: String?) async throws {
        try await services.host.hostDirectories().undoUnpack(at: place, to: before, aside: aside)
    }

    /// Only root can enter it.
    package var drillFolder: String { node.layout.drills }

    /// Makes an empty directory below ``drillFolder``, which every user of a guest can write to.
    package func makeDrillDirectory(_ path: String) async throws {
        try await node.pool.run { @Sendable () throws in
            try makeFolder(path)
            try check("chmod", path) { chmod(path, 0o777) }
        }
    }

    package func removeDrillDirectories(where isOver: @escaping @Sendable (String) -> Bool) async throws {
        try await node.pool.run { @Sendable [drillFolder] () throws in
            guard fileExists(drillFolder) else { return }
            for name in try listFolder(drillFolder) where isOver(name) { try removeTree("\(drillFolder)/\(name)") }
        }
    }

    private func path(ofDirectory index: Int, in upload: String) -> String {
        "\(services.spool.directory(upload))/\(BackupArchive.directory(index))"
    }

    private func path(ofVolume index: Int, in disks: String) -> String {
        "\(services.spool.directory(disks))/\(BackupArchive.volume(index))"
    }
}
