internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Mounts what the host shares: directories and files over virtio-fs, and copies of files.
enum ShareMounts {
    /// `/dev` is in memory and writable from the start.
    private static let copies = "/dev/.covey-files"

    /// Writes a copy in place, because it may be mounted. It is never shorter than both versions.
    static func store(_ copy: GuestShareCopy) throws(CoveyError) {
        do throws(SystemError) {
            try makeFolder(copies)
            let file = try openFile("\(copies)/\(copy.tag)", [.readWrite, .create])
            let facts = try FileFacts(descriptor: file.raw)
            if facts.user != copy.user || facts.group != copy.group || facts.mode != copy.mode {
                try check("fchown", copy.tag) { fchown(file.raw, copy.user, copy.group) }
                try check("fchmod", copy.tag) { fchmod(file.raw, copy.mode) }
            }
            guard try readFile("\(copies)/\(copy.tag)") != copy.content else { return }
            try writeAll(file.raw, copy.content)
            try check("ftruncate", copy.tag) { ftruncate(file.raw, off_t(copy.content.count)) }
        } catch { throw error.coveyError }
    }

    static func mountCopy(_ mount: GuestMount) throws(SystemError) { try bind("\(copies)/\(mount.serial)", mount) }

    /// The members of a kernel have one superblock, so only the bind mount is read-only. The host enforces it too.
    static func mountShare(_ mount: GuestMount) throws(SystemError) {
        let staging = "/dev/.covey-share"
        try makeFolder(staging)
        try mountFileSystem(mount.serial, "virtiofs", staging, COVEY_MOUNT_NO_DEV)
        defer {
            _ = covey_unmount(staging, COVEY_UNMOUNT_DETACH)
            _ = rmdir(staging)
        }
        // The host serves a single file as a directory that holds it under a fixed name.
        let file = "\(staging)/\(COVEY_SERVED_FILE)"
        try bind(mount.subpath.isEmpty && fileExists(file) ? file : staging + mount.subpath, mount)
    }

    static func bind(_ source: String, _ mount: GuestMount) throws(SystemError) {
        let isFile = try FileFacts(source).kind != .folder
        try makeFolder(isFile ? parentFolder(mount.path) : mount.path, mode: 0o755)
        if !fileExists(mount.path) { _ = try openFile(mount.path, [.writeOnly, .create], mode: 0o644) }
        try MountLayout.changeMount(at: mount.path) { () throws(SystemError) in
            try mountFileSystem(source, nil, mount.path, COVEY_MOUNT_BIND)
            if mount.readOnly, mount.content != .null { try MountLayout.makeReadOnly(mount.path) }
        }
    }
}
