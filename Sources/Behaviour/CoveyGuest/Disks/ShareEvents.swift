internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Raises inotify events for files that the host has changed, which virtio-fs does not do.
enum ShareEvents {
    static func raise(
        for paths: [String], of tag: String, on loop: EventLoop, then done: @escaping () -> Void
    ) throws(CoveyError) {
        do throws(SystemError) {
            try BackgroundWork.start(
                on: loop, { attempt { () throws(SystemError) in try touch(paths, of: tag) } }, then: done)
        } catch { throw error.coveyError }
    }

    /// Uses a writable mount of its own. Events belong to inodes, so the watchers of every other mount get them.
    private static func touch(_ paths: [String], of tag: String) throws(SystemError) {
        var root = "/sys"
        try check("unshare") { covey_unshare(COVEY_NAMESPACE_MOUNT) }
        try mountFileSystem("none", nil, "/", COVEY_MOUNT_PRIVATE | COVEY_MOUNT_RECURSIVE)
        try mountFileSystem(tag, "virtiofs", root)
        if fileExists("\(root)/\(COVEY_SERVED_FILE)") { root += "/\(COVEY_SERVED_FILE)" }
        // A link between file systems always fails, but first replaces the cached entry and attributes of its name.
        for path in paths { _ = link("/dev/null", root + path) }
        for path in paths.map({ root + $0 }) {
            var facts = stat()
            // The flag is AT_STATX_FORCE_SYNC: a cached time would replace the host's newer one.
            guard fstatat(AT_FDCWD, path, &facts, AT_SYMLINK_NOFOLLOW | 0x2000) == 0 else { continue }
            // The modification time alone raises IN_MODIFY; the constant is UTIME_OMIT.
            let times = [timespec(tv_sec: 0, tv_nsec: (1 << 30) - 2), facts.st_mtim]
            _ = utimensat(AT_FDCWD, path, times, AT_SYMLINK_NOFOLLOW)
        }
    }
}
