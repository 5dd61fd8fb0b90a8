package import CoveyModel

/// Reads and writes host directories for backups, with the permissions of the user that a share names. Owners are the
/// ids that a guest with that share sees.
package protocol HostDirectories: Sendable {
    /// Finds a share, and prepares to copy it into a file. It follows no link or mount in it.
    ///
    /// - Parameter skipping: Given its path without links, the parts to leave out, each beginning with a slash.
    /// - Throws: What `skipping` throws; ``ErrorCode/notFound``, ``ErrorCode/denied``.
    func open(
        _ share: SharedFolder, into file: String, skipping: @escaping @Sendable (DirectorySource) throws -> [String]
    )
        async throws -> any DirectoryCapture

    /// What is at a share's host path.
    func examine(_ place: SharedFolder) async throws -> DirectoryState

    /// Unpacks a capture at a share's host path, and syncs it.
    ///
    /// - Parameter replaces: Whether what is there is renamed, instead of being a ``ErrorCode/conflict``.
    func unpack(_ file: String, at place: SharedFolder, isFile: Bool, replaces: Bool) async throws -> UnpackedDirectory

    /// Removes what was unpacked at a share's host path, and brings back what was there.
    ///
    /// - Parameters:
    ///   - before: What ``examine(_:)`` found there before.
    ///   - aside: Where that is now; nil if it was not renamed.
    func undoUnpack(at place: SharedFolder, to before: DirectoryState, aside: String?) async throws
}

/// What a share's path leads to.
package struct DirectorySource: Hashable, Sendable {
    /// Without symbolic links.
    package var path: String
    /// Its device and inode numbers.
    package var identity: [UInt64]
    package var isFile: Bool
    /// The home directory of the share's user.
    package var home: String?

    package init(path: String, identity: [UInt64], isFile: Bool, home: String?) {
        self.path = path
        self.identity = identity
        self.isFile = isFile
        self.home = home
    }
}

/// The copy of a directory, which follows it in passes. After a failed or cancelled call it can only be closed.
package protocol DirectoryCapture: Sendable {
    var isFile: Bool { get }
    /// About how large it will be.
    var size: ByteCount { get }
    /// The mounts in it, which are left out, each beginning with a slash.
    var mounts: [String] { get }

    /// Copies what has changed. Returns the parts of the file that are a tar archive of the directory, in their order.
    ///
    /// - Parameter isFinal: Whether its writers are paused.
    func pass(isFinal: Bool) async throws -> [Range<Int64>]

    /// Leaves the file as it is.
    func close()
}
