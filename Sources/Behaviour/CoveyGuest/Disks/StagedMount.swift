internal import CCovey
internal import CoveyGuestProtocol
internal import CoveySystem
internal import Glibc

/// Shows a part of a file system, by mounting all of it out of sight for a moment.
enum StagedMount {
    /// `/dev` is in memory and writable from the start.
    private static let place = "/dev/.covey-staged"

    static func with(
        _ mount: (String) throws(SystemError) -> Void, _ use: (String) throws(SystemError) -> Void
    ) throws(SystemError) {
        try makeFolder(place)
        try mount(place)
        defer {
            _ = covey_unmount(place, COVEY_UNMOUNT_DETACH)
            _ = rmdir(place)
        }
        try use(place)
    }

    /// Shows the calling process its root file system without any mounts, and so with the files that those cover.
    static func enterBareRoot() throws(SystemError) {
        try check("unshare") { covey_unshare(COVEY_NAMESPACE_MOUNT) }
        try mountFileSystem("none", nil, "/", COVEY_MOUNT_PRIVATE | COVEY_MOUNT_RECURSIVE)
        // Every image has this mount point.
        try mountFileSystem("/", nil, "/sys", COVEY_MOUNT_BIND)
        try check("chroot", "/sys") { chroot("/sys") }
    }

    /// Mounts the part of a volume that a mount names. It stays writable, to be seeded.
    static func bind(part mount: GuestMount, of volume: String) throws(SystemError) {
        try bind(part(mount, of: volume), at: mount.path)
    }

    /// The real path of the part that a mount names. Errors: it is missing, or a link leads out of the volume.
    static func part(_ mount: GuestMount, of volume: String) throws(SystemError) -> String {
        let source = resolvedPath(volume + mount.subpath)
        guard "\(source)/".utf8.starts(with: "\(volume)/".utf8) else {
            throw SystemError("find", "the subpath \(mount.subpath) within the volume", errno: EXDEV)
        }
        guard fileExists(source) else { throw SystemError("find", "the subpath \(mount.subpath)", errno: ENOENT) }
        return source
    }

    /// Mounts a file or a directory, and creates the mount point.
    static func bind(_ source: String, at path: String) throws(SystemError) {
        let isFile = try FileFacts(source).kind != .folder
        try makeFolder(isFile ? parentFolder(path) : path, mode: 0o755)
        if !fileExists(path) { _ = try openFile(path, [.writeOnly, .create], mode: 0o644) }
        try MountLayout.changeMount(at: path) { () throws(SystemError) in
            try mountFileSystem(source, nil, path, COVEY_MOUNT_BIND)
        }
    }
}
