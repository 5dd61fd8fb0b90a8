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
        try StagedMount.with { path throws(SystemError) in
            try mountFileSystem(mount.serial, "virtiofs", path, COVEY_MOUNT_NO_DEV)
            // A mount propagates to the workload's namespace with its flags, but a later change of those does not.
            if mount.readOnly { try MountLayout.makeReadOnly(path) }
        } _: { root throws(SystemError) in
            // The host serves a single file as a directory that holds it under a fixed name.
            let file = "\(root)/\(COVEY_SERVED_FILE)"
            try bind(mount.subpath.isEmpty && fileExists(file) ? file : StagedMount.part(mount, of: root), mount)
        }
    }

    /// Mounts a share over files that another server has provided so far. The mounts below its path stay visible.
    ///
    /// Errors: ``ErrorCode/conflict``, after it is mounted, if a process has one of those files open.
    static func replace(with mount: GuestMount) throws(CoveyError) {
        let old = device(of: mount.path)
        do throws(SystemError) { try mountOver(mount) } catch { throw error.coveyError }
        guard let old, old != device(of: mount.path), let file = fileInUse(on: old, below: mount.path) else { return }
        throw CoveyError(.conflict, "it had \(file) open already")
    }

    private static func device(of path: String) -> dev_t? {
        var facts = stat()
        return stat(path, &facts) == 0 ? facts.st_dev : nil
    }

    /// A regular file that the workload has open.
    private static func fileInUse(on device: dev_t, below directory: String) -> String? {
        for process in Membership.current?.processes ?? [] {
            for link in ((try? listFolder("/proc/\(process)/fd")) ?? []).map({ "/proc/\(process)/fd/\($0)" }) {
                guard let path = try? linkTarget(link), path.subpath(below: directory) != nil else { continue }
                var facts = stat()
                if stat(link, &facts) == 0, facts.st_dev == device, facts.st_mode & S_IFMT == S_IFREG { return path }
            }
        }
        return nil
    }

    private static func mountOver(_ mount: GuestMount) throws(SystemError) {
        let paths = ((try? readText("/proc/self/mounts")) ?? "")[...].parts(10).compactMap {
            $0.parts(32).dropFirst().first
        }
        let inner = Set(paths.filter { $0.utf8.starts(with: "\(mount.path)/".utf8) }).sorted().map(String.init)
        let copies = inner.map { covey_clone_mount($0) }
        defer { for copy in copies where copy >= 0 { close(copy) } }
        try mountShare(mount)
        for (path, copy) in zip(inner, copies) where copy >= 0 {
            try check("move_mount", path) { covey_attach_mount(copy, path) }
        }
    }

    static func bind(_ source: String, _ mount: GuestMount) throws(SystemError) {
        try StagedMount.bind(source, at: mount.path)
        if mount.readOnly, mount.content != .null { try MountLayout.makeReadOnly(mount.path) }
    }
}
