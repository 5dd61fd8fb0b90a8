package import CoveyModel
package import CoveyStorage

/// What the API needs of a node to read backups.
package protocol BackupGateway: Sendable {
    var engine: any BackupEngine { get }

    /// Downloads a backup into spools.
    ///
    /// - Parameters:
    ///   - disks: Gets the root disk or the image as its ``SpoolPart/image``, and keeps the volumes for ``addVolume(_:in:_:format:)``.
    ///   - kernel: Gets the kernel and its modules; nil skips them.
    ///   - directories: Gets the archives of the selected directories.
    ///   - progress: Gets the bytes that were read.
    func download(
        _ stored: StoredBackup, _ selection: BackupSelection, from access: BackupAccess, disks: SpoolToken,
        kernel: SpoolToken?, directories: SpoolToken?, progress: @escaping @Sendable (Int64) -> Void
    ) async throws

    /// Creates a downloaded volume, by its position in the backup. Errors: ``ErrorCode/conflict`` if its name is taken.
    func addVolume(_ index: Int, in disks: SpoolToken, _ metadata: Metadata<Volume>, format: VolumeFormat) async throws

    /// Gives a VM of this node that has never run the downloaded root disk of `original`.
    func installRootDisk(in disks: SpoolToken, of machine: MachineID, original: MachineID) async throws

    /// These three are as in ``HostDirectories``.
    func examineDirectory(_ place: SharedFolder) async throws -> DirectoryState
    func unpackDirectory(_ index: Int, in spool: SpoolToken, at place: SharedFolder, isFile: Bool, replaces: Bool)
        async throws -> UnpackedDirectory
    func undoUnpack(at place: SharedFolder, to before: DirectoryState, aside: String?) async throws

    /// The free space of the file system that a path is or would be on.
    func room(at path: String) async throws -> ByteCount

    /// Has a directory for each copy that tests a backup, named like that.
    var drillFolder: String { get }
    /// Makes an empty directory below ``drillFolder``.
    func makeDrillDirectory(_ path: String) async throws
    func removeDrillDirectories(where isOver: @escaping @Sendable (_ name: String) -> Bool) async throws
}
