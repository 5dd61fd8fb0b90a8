internal import CCovey
internal import CoveyArchive
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The first use of a volume: it takes the owner, mode and content of the directory that it covers.
///
/// A volume is new while it is as mke2fs left it. Its `lost+found` is renamed to a marker first and removed last, so an
/// interrupted copy is repeated at the next mount, and a finished one never is.
struct VolumeSeed {
    /// Where the volume is mounted, without symbolic links.
    let path: String
    /// Whether files are copied, or only the owner and mode.
    let copiesContent: Bool
    /// Whether a volume that was used before is seeded again while it is empty.
    var repeats = false
    /// Whether it only loses its `lost+found`.
    var skipsImage: Bool = false

    private var marker: String { "\(path)/.covey-seeding" }

    private var isNew: Bool {
        guard (try? listFolder("\(path)/lost+found")) == [], let root = try? FileFacts(path) else { return false }
        // The size spares a used volume the listing of a large directory.
        return root.user == 0 && root.group == 0 && root.mode == 0o755 && root.size <= 4096
            && (try? listFolder(path))?.count == 1
    }

    private var isEmpty: Bool { (try? FileFacts(path))?.size ?? .max <= 4096 && (try? listFolder(path)) == [] }

    /// Seeds the volume if it is new. Errors: ``ErrorCode/exhausted`` if the content does not fit.
    func run() throws(CoveyError) {
        do {
            // Members of one kernel may start at the same time.
            let root = try openFile(path, [.readOnly, .directory])
            defer { _ = flock(root.raw, LOCK_UN) }
            guard isNew || fileExists(marker) || repeats && isEmpty else { return }
            try check("flock", path) { flock(root.raw, LOCK_EX) }
            if isNew { try check("rename", marker) { rename("\(path)/lost+found", marker) } }
            let isFirstUse = fileExists(marker)
            if repeats, isEmpty { try makeFolder(marker) }
            guard fileExists(marker) else { return }
            // A bind mount of the root shows the image without anything that is mounted on it.
            let image = "/run/covey/image"
            try makeFolder(image)
            try mountFileSystem("/", nil, image, COVEY_MOUNT_BIND)
            defer { _ = covey_unmount(image, COVEY_UNMOUNT_DETACH) }
            try fill(from: image + path, isFirstUse: isFirstUse)
            try check("rmdir", marker) { rmdir(marker) }
            try syncFolder(path)
        } catch {
            let cause = CoveyError.wrapping(error)
            throw CoveyError(
                cause.code == .exhausted ? .exhausted : .failure,
                "cannot copy the image's \(path) into the new volume: \(cause.message)",
                remedy: "enlarge the volume (covey volume resize), or mount it at another path")
        }
    }

    /// A new volume that cannot be written shows the files that it would have been given.
    func showImageIfNew() throws(SystemError) {
        guard isNew else { return }
        try check("umount", path) { covey_unmount(path, 0) }
        try mountFileSystem(path, nil, path, COVEY_MOUNT_BIND)
    }

    private func fill(from source: String, isFirstUse: Bool) throws {
        guard !skipsImage, let facts = try? FileFacts(source), facts.kind == .folder else { return }
        // A bare mount point must not undo the owner that a setup container has given an empty volume.
        if !isFirstUse, facts.user == 0, try listFolder(source).isEmpty { return }
        if copiesContent, try !listFolder(source).isEmpty { try copy(source) }
        try check("chown", path) { chown(path, facts.user, facts.group) }
        try check("chmod", path) { chmod(path, facts.mode) }
    }

    private func copy(_ source: String) throws {
        var pipe = try makePipe()
        let reader = pipe.takeFirst().release()
        let writer = pipe.takeSecond().release()
        let packer = covey_fork()
        if packer == 0 {
            close(reader)
            do { try Packer(Packer.Options(isExact: true), to: writer).pack("\(source)/.") } catch { _exit(1) }
            _exit(0)
        }
        close(writer)
        defer {
            close(reader)
            if packer > 0 { _ = covey_await_child(packer) }
        }
        guard packer > 0 else { throw SystemError("fork") }
        // A packer that fails leaves the archive without its end, which is an error here.
        try Unpacker(Unpacker.Options(isExact: true, makesDevices: true), from: reader).unpack(to: path)
        sync()
    }
}
