internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Builds a guest's tree of mounts at boot, in an order in which no mount hides another.
enum MountLayout {
    private static let agentFiles = "/run/covey"

    /// Mounts the system's file systems, then the user's, parents first. Errors: a user's mount that failed.
    static func build(_ configuration: GuestConfiguration, hasInit: Bool) throws(CoveyError) {
        if !hasInit {
            prepareContainer()
            // Before a volume is seeded, whose page cache would fill the VM's room.
            do throws(SystemError) {
                if let limits = configuration.limits {
                    try MemberGroup.limitWorkload(to: limits, processes: configuration.runtime?.confinement?.pidsLimit)
                }
            } catch { throw error.coveyError }
        }
        var steps: [(path: String, disk: GuestMount?, tmpfs: TmpfsMount?)] = []
        for disk in configuration.mounts { steps.append((resolvedPath(disk.path), disk, nil)) }
        for tmpfs in configuration.runtime?.tmpfs ?? [] { steps.append((resolvedPath(tmpfs.path), nil, tmpfs)) }
        if hasInit {
            // An init covers these directories with a tmpfs, unless they are mount points already.
            for path in ["/tmp", "/run/lock"] where steps.contains(where: { $0.path.hasPrefix("\(path)/") }) {
                attempt { () throws(SystemError) in
                    try makeStickyDirectory(path)
                    try mountFileSystem(path, nil, path, COVEY_MOUNT_BIND)
                }
            }
        }
        for step in steps.sorted(by: { $0.path.utf8.count < $1.path.utf8.count }) {
            if let disk = step.disk { try MachineDisks.mount(disk) }
            guard let tmpfs = step.tmpfs else { continue }
            do throws(SystemError) { try mount(tmpfs, at: resolvedPath(tmpfs.path)) } catch {
                throw CoveyError(
                    .invalid, "cannot mount tmpfs \(tmpfs): \(error.reason)",
                    remedy: "check its options, and that the path is a directory in the image")
            }
        }
    }

    static func setRoot(readOnly: Bool) throws(SystemError) {
        try mountFileSystem(
            "none", nil, "/", COVEY_MOUNT_REMOUNT | COVEY_MOUNT_BIND | (readOnly ? COVEY_MOUNT_READ_ONLY : 0))
    }

    /// Makes one mount read-only, and leaves the other mounts of its file system.
    static func makeReadOnly(_ path: String) throws(SystemError) {
        var facts: statvfs = statvfs()
        try check("statvfs", path) { statvfs(path, &facts) }
        // These two flags have the same bits in both calls.
        let kept: UInt = UInt(facts.f_flag) & (COVEY_MOUNT_NO_SUID | COVEY_MOUNT_NO_EXEC)
        let flags: UInt = COVEY_MOUNT_REMOUNT | COVEY_MOUNT_BIND | COVEY_MOUNT_READ_ONLY | COVEY_MOUNT_NO_DEV
        try mountFileSystem("none", nil, path, flags | kept)
    }

    /// Changes what is mounted at a path. If that is `/run`, the agent's files stay visible below it.
    static func changeMount(at path: String, _ change: () throws(SystemError) -> Void) throws(SystemError) {
        guard path == "/run" else { return try change() }
        let aside = "/dev/.covey"
        try makeFolder(aside)
        try mountFileSystem(agentFiles, nil, aside, COVEY_MOUNT_BIND | COVEY_MOUNT_RECURSIVE)
        defer {
            _ = covey_unmount(aside, COVEY_UNMOUNT_DETACH)
            _ = rmdir(aside)
        }
        try change()
        do throws(SystemError) { try makeFolder(agentFiles, mode: 0o755) } catch {
            // A full or read-only disk must still boot.
            agentLog("/run is a tmpfs: \(error)")
            try mountFileSystem("tmpfs", "tmpfs", path, COVEY_MOUNT_NO_SUID | COVEY_MOUNT_NO_DEV, "mode=755")
            try makeFolder(agentFiles, mode: 0o755)
        }
        try mountFileSystem(aside, nil, agentFiles, COVEY_MOUNT_MOVE)
    }

    /// What a container runtime provides: the image's own `/run` and `/tmp`, and the kernel's file systems.
    private static func prepareContainer() {
        attempt { () throws(SystemError) in
            try changeMount(at: "/run") { () throws(SystemError) in
                if covey_unmount("/run", COVEY_UNMOUNT_DETACH) != 0 { throw SystemError("umount", "/run") }
            }
        }
        // An empty /tmp that only root can write to is a bare mount point, not the image's choice.
        if let tmp = try? FileFacts("/tmp"), tmp.user == 0, tmp.mode == 0o755, (try? listFolder("/tmp")) == [] {
            if chmod("/tmp", 0o1777) != 0 { agentLog("\(SystemError("chmod", "/tmp"))") }
        }
        let flags = COVEY_MOUNT_NO_SUID | COVEY_MOUNT_NO_DEV
        for (type, path) in [("tmpfs", "/dev/shm"), ("mqueue", "/dev/mqueue"), ("cgroup2", "/sys/fs/cgroup")] {
            // A member in another's IPC namespace has that one's already.
            if path == "/dev/shm", Membership.current != nil, fileExists(path) { continue }
            attempt { () throws(SystemError) in
                try makeFolder(path, mode: 0o755)
                try mountFileSystem(type, type, path, type == "tmpfs" ? flags : flags | COVEY_MOUNT_NO_EXEC)
            }
        }
    }

    /// Mounts a tmpfs that has the owner and mode of the directory it covers, unless its options name others.
    private static func mount(_ tmpfs: TmpfsMount, at path: String) throws(SystemError) {
        try makeStickyDirectory(path)
        let covered = try FileFacts(path)
        var data = ["mode=\(String(covered.mode, radix: 8))", "uid=\(covered.user)", "gid=\(covered.group)"]
        var flags = COVEY_MOUNT_NO_EXEC | COVEY_MOUNT_NO_SUID | COVEY_MOUNT_NO_DEV
        let switches: [(on: String, off: String, flag: UInt)] = [
            ("ro", "rw", COVEY_MOUNT_READ_ONLY), ("noexec", "exec", COVEY_MOUNT_NO_EXEC),
            ("nosuid", "suid", COVEY_MOUNT_NO_SUID), ("nodev", "dev", COVEY_MOUNT_NO_DEV),
            ("noatime", "relatime", COVEY_MOUNT_NO_ATIME),
        ]
        for option in tmpfs.options {
            if let known = switches.first(where: { $0.on == option || $0.off == option }) {
                flags = known.on == option ? flags | known.flag : flags & ~known.flag
            } else {
                data.append(option)
            }
        }
        try changeMount(at: path) { () throws(SystemError) in
            try mountFileSystem("tmpfs", "tmpfs", path, flags, data.joined(separator: ","))
        }
    }

    private static func makeStickyDirectory(_ path: String) throws(SystemError) {
        guard !fileExists(path) else { return }
        try makeFolder(path, mode: 0o755)
        try check("chmod", path) { chmod(path, 0o1777) }
    }
}

/// The absolute path without symbolic links. Unlike realpath(3), it also resolves paths that do not exist yet.
func resolvedPath(_ path: String) -> String {
    let slash = UInt8(ascii: "/")
    var resolved: [Substring] = []
    var rest = path[...].parts(slash)
    var links = 0
    while !rest.isEmpty {
        let name = rest.removeFirst()
        if name == ".." { _ = resolved.popLast() }
        if name == "." || name == ".." { continue }
        // After the kernel's own limit a loop stays unresolved, and its user gets ELOOP.
        guard links < 40, let target = try? linkTarget("/" + (resolved + [name]).joined(separator: "/")) else {
            resolved.append(name)
            continue
        }
        links += 1
        if target.utf8.first == slash { resolved = [] }
        rest = target[...].parts(slash) + rest
    }
    return "/" + resolved.joined(separator: "/")
}
