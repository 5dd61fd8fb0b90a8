package import CoveyModel

/// A machine's own disk over an image.
package struct RootDisk: Hashable, Codable, Sendable {
    /// How the bytes lie in the file.
    package enum Format: String, Codable, Sendable { case raw, qcow2 }

    /// How it was made.
    package var strategy: DiskStrategy
    /// The file, or the block device.
    package var path: String
    /// How the bytes lie in it.
    package var format: Format
    /// The raw file that a qcow2 overlay stands on.
    package var backing: String?
    /// The qcow2 files between the two, the upper ones first: what copies of a machine share.
    package var between: [String]
    /// Whether the path is a block device and not a file.
    package var isDevice: Bool
    /// The sparse file with what a device has beyond the end of its image.
    package var tail: String?

    /// Makes a root disk.
    package init(
        strategy: DiskStrategy, path: String, format: Format, backing: String? = nil, between: [String] = [],
        isDevice: Bool = false
    ) {
        self.strategy = strategy
        self.path = path
        self.format = format
        self.backing = backing
        self.between = between
        self.isDevice = isDevice
    }

    /// Whether a qcow2 header's backing file is the image or layer at `path`.
    ///
    /// A header keeps the path that the root had when it was written. The last two components have the file's id.
    package static func backing(_ recorded: String, is path: String) -> Bool {
        recorded.split(separator: "/").suffix(2) == path.split(separator: "/").suffix(2)
    }
}

/// Copy-on-write disks over an image. A disk is named by a path without an extension, below which its store puts
/// what it needs (`PATH.qcow2`, `PATH.raw`, …), in a folder that is there.
package protocol RootDiskLibrary: Sendable {
    /// Makes a disk over an image; or returns the one that is there, grown where it is smaller than asked.
    ///
    /// - Parameters:
    ///   - path: The disk's name.
    ///   - image: What it stands on.
    ///   - size: The disk's size; nil is the image's, or that of the disk that is there. Rounded up to whole sectors.
    /// - Throws: ``ErrorCode/invalid`` where the size is smaller than the image or absurd,
    ///   ``ErrorCode/exhausted`` on a full disk, ``ErrorCode/conflict`` where something else is at the path or the
    ///   disk is larger than asked, ``ErrorCode/unsupported`` where this host cannot do it.
    func create(at path: String, over image: StoredImage, size: ByteCount?) async throws -> RootDisk

    /// Makes a disk that holds what another one holds, over the same image, sharing blocks where the file system can.
    /// Where there is no other disk it makes none; a disk that is there is replaced. No VMM may write to either.
    ///
    /// - Parameters:
    ///   - source: The other disk's name.
    ///   - path: The disk's name; it is there as a whole or not at all.
    ///   - image: What both stand on.
    /// - Throws: ``ErrorCode/exhausted`` on a full disk, ``ErrorCode/conflict`` where something else is at `source`.
    func copy(from source: String, to path: String, over image: StoredImage) async throws

    /// Lets go of what the host holds for a disk that no VMM uses any more; its content stays. Idempotent.
    func release(at path: String) async throws
}

/// One strategy for root disks.
package protocol RootDiskStore: RootDiskLibrary, DiskRemover {}

/// A store that chooses the size and the strategy of VMs' root disks.
package protocol MachineDiskStore: RootDiskLibrary {
    /// Returns a VM's disk, and creates it if there is none.
    ///
    /// - Parameters:
    ///   - path: The disk's name.
    ///   - image: The image below it.
    ///   - size: The minimum size. Nil leaves an existing disk as it is, and gives a new one the default size.
    ///   - driver: The driver that must be able to open a new disk.
    /// - Throws: As ``RootDiskLibrary/create(at:over:size:)``.
    func provision(at path: String, over image: StoredImage, size: ByteCount?, for driver: DriverName) async throws
        -> RootDisk

    /// Makes a raw file on the same file system a VM's disk, by a hard link. One that is there is replaced.
    func install(_ file: String, at path: String, imageDigest: String) async throws

    /// Moves a raw file with a disk's content into its place. After a crash the disk is the old or the new one.
    func replace(at path: String, byRawFile file: String, over image: StoredImage) async throws

    /// Grows a disk that is a block device, also while a guest runs. Other disks are grown by their VMM.
    func growDevice(at path: String, over image: StoredImage, to size: ByteCount) async throws

    /// The size that a guest sees, also while it runs; nil if there is no disk.
    func capacity(at path: String, over image: StoredImage) async throws -> ByteCount?
}

/// Resizes ext4 file systems in files, without mounting them.
package protocol FileSystemResizer: Sendable {
    /// Resizes a clean file system and its file. After an error the file is unusable.
    func resize(_ file: String, to size: ByteCount) async throws
}

/// A store whose disks can have layers in common.
package protocol LayeringDiskStore: RootDiskLibrary {
    /// Makes what a disk holds a layer that nobody is to write to any more, and puts an empty overlay over it in its place.
    /// Who has the disk open goes on writing to the layer; until this returns the disk is what it was.
    ///
    /// - Parameters:
    ///   - path: The disk's name; it has one.
    ///   - layer: Where the layer is to lie, without an extension, on the same file system; it is removed by ``LayerRemover``.
    ///   - image: What the disk stands on.
    /// - Returns: The disk as it is from now on.
    /// - Throws: ``ErrorCode/unsupported`` for one that cannot have layers, ``ErrorCode/exhausted`` on a full disk.
    func putLayer(at path: String, as layer: String, over image: StoredImage) async throws -> RootDisk

    /// The disk space of a disk's own overlay; nil if it has none.
    func overlaySize(at path: String) async throws -> ByteCount?

    /// Creates or replaces the disk at `path`, on the layers of `source` and a copy of its overlay, which becomes
    /// `layer`. Nobody may write to `source` meanwhile; it is not changed.
    func branch(_ source: String, to path: String, as layer: String, over image: StoredImage) async throws

    /// Whether a disk can get layers and still be opened by a driver. Otherwise it is shared by copying it.
    func canLayer(at path: String, for driver: DriverName) async throws -> Bool

    /// Makes an empty overlay over the layers of another disk; one that is there is replaced. Nobody may write to the
    /// other one's layers. A disk without layers is copied, and nobody may write to it meanwhile.
    func share(_ source: String, with path: String, over image: StoredImage) async throws

    /// Makes a raw file, which goes from its place, the layer of a new disk that stands on nothing else.
    ///
    /// - Parameters:
    ///   - file: The file, on the same file system.
    ///   - path: The disk's name; it has none.
    ///   - layer: As in ``putLayer(at:as:over:)``.
    func adopt(_ file: String, at path: String, as layer: String) async throws

    /// The layers that a disk stands on, without their extensions; none where it has none.
    func layers(at path: String) async throws -> [String]

    /// The layers in `directory` that a disk may need, by their names without extensions. Unlike ``layers(at:)``, it
    /// also has those that a damaged or missing list leaves out.
    func referencedLayers(at path: String, in directory: String) async throws -> Set<String>

    /// Checks that none of the files of a disk that nobody writes to is missing or truncated. It reads only metadata.
    /// Errors: ``ErrorCode/corrupt``.
    func verify(at path: String, over image: StoredImage) async throws

    /// How many layers a disk needs: those of ``layers(at:)`` without what was merged into another one of them.
    func depth(at path: String) async throws -> Int

    /// Merges the layers of a disk from one of them down, but the oldest, into that one. Nobody who stands on any of
    /// them notices, and no process that has them open; it may take minutes, and be cancelled.
    ///
    /// - Parameters:
    ///   - path: The disk's name.
    ///   - layer: As in ``layers(at:)``. Nobody may write to it: what is written meanwhile and later would be lost.
    /// - Throws: ``ErrorCode/exhausted`` where the file system has no room for it.
    func mergeLayers(at path: String, from layer: String) async throws

    /// Lets a disk stand on no more layers than it needs. Nobody may be about to open or to copy it.
    ///
    /// - Returns: How many are left.
    func shortenLayers(at path: String) async throws -> Int
}

/// Writes what several layers of root disks hold into one.
package protocol LayerMerger: Sendable {
    /// Makes a qcow2 file that holds what some layers hold together.
    ///
    /// - Parameters:
    ///   - layers: qcow2 files that nobody writes to, the newest first.
    ///   - below: What the oldest of them stands on, and the new file will.
    ///   - format: How the bytes lie in that.
    ///   - made: The new file. It is durable when this returns, and not there when this throws; `made.top` is used meanwhile.
    /// - Throws: ``ErrorCode/exhausted`` without room, ``ErrorCode/failure``, ``ErrorCode/deadline``.
    func merge(_ layers: [String], over below: String, _ format: RootDisk.Format, into made: String) async throws
}
