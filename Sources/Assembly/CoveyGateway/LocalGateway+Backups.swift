package import CoveyModel
internal import CoveyNode
package import CoveyServer
internal import CoveyStorage

extension LocalGateway {
    package func backups(on node: NodeID) async throws -> any BackupGateway {
        try await check(node)
        return LocalBackups(engine: try agent.backupReader.engine(), reader: agent.backupReader)
    }
}

private struct LocalBackups: BackupGateway {
    let engine: any BackupEngine
    let reader: BackupReader

    func download(
        _ stored: StoredBackup, _ selection: BackupSelection, from access: BackupAccess, disks: SpoolToken,
        kernel: SpoolToken?, directories: SpoolToken?, progress: @escaping @Sendable (Int64) -> Void
    ) async throws {
        try await reader.download(
            stored, selection, from: access, disks: "\(disks)", kernel: kernel?.description,
            directories: directories?.description, progress: progress)
    }

    func addVolume(_ index: Int, in disks: SpoolToken, _ metadata: Metadata<Volume>, format: VolumeFormat) async throws
    {
        try await reader.addVolume(index, in: "\(disks)", metadata, format: format)
    }

    func installRootDisk(in disks: SpoolToken, of machine: MachineID, original: MachineID) async throws {
        try await reader.installRootDisk(in: "\(disks)", of: machine, original: original)
    }

    func examineDirectory(_ place: SharedFolder) async throws -> DirectoryState {
        try await reader.examineDirectory(place)
    }

    func unpackDirectory(_ index: Int, in spool: SpoolToken, at place: SharedFolder, isFile: Bool, replaces: Bool)
        async throws -> UnpackedDirectory
    {
        try await reader.unpackDirectory(index, in: "\(spool)", at: place, isFile: isFile, replaces: replaces)
    }

    func undoUnpack(at place: SharedFolder, to before: DirectoryState, aside: String?) async throws {
        try await reader.undoUnpack(at: place, to: before, aside: aside)
    }

    func room(at path: String) async throws -> ByteCount { try await reader.room(at: path) }

    var drillFolder: String { reader.drillFolder }

    func makeDrillDirectory(_ path: String) async throws { try await reader.makeDrillDirectory(path) }

    func removeDrillDirectories(where isOver: @escaping @Sendable (String) -> Bool) async throws {
        try await reader.removeDrillDirectories(where: isOver)
    }
}
