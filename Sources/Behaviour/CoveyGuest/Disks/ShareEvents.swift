internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Passes on what has changed in a share outside this guest, which virtio-fs does not do.
enum ShareEvents {
    static func raise(
        for paths: [String], of tag: String, in watches: WatchService?, on loop: EventLoop,
        then done: @escaping () -> Void
    ) throws(CoveyError) {
        do throws(SystemError) {
            try BackgroundWork.start(on: loop) {
                attempt { () throws(SystemError) in try refresh(paths, of: tag) }
            } then: {
                watches?.note(paths, of: tag)
                done()
            }
        } catch { throw error.coveyError }
    }

    /// Drops what the kernel has cached of some paths, and changes nothing on the host. It needs a writable mount.
    private static func refresh(_ paths: [String], of tag: String) throws(SystemError) {
        var root = "/sys"
        try check("unshare") { covey_unshare(COVEY_NAMESPACE_MOUNT) }
        try mountFileSystem("none", nil, "/", COVEY_MOUNT_PRIVATE | COVEY_MOUNT_RECURSIVE)
        try mountFileSystem(tag, "virtiofs", root)
        if fileExists("\(root)/\(COVEY_SERVED_FILE)") { root += "/\(COVEY_SERVED_FILE)" }
        // A link between file systems always fails, but first replaces the cached entry and attributes of its name.
        for path in paths { _ = link("/dev/null", root + path) }
        var facts = stat()
        // The flag is AT_STATX_FORCE_SYNC.
        for path in paths { _ = fstatat(AT_FDCWD, root + path, &facts, AT_SYMLINK_NOFOLLOW | 0x2000) }
    }
}
