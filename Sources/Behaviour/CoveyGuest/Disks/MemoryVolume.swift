internal import CCovey
internal import CoveyGuestProtocol
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// The file system of a tmpfs volume. In a shared kernel the keeper holds it, and hands each member a copy of its mount.
struct MemoryVolume {
    private static let directory: String = "/dev/.covey-memory"
    /// A member's copies by their serials, until it mounts them.
    private static let inherited: Mutex<[String: Int32]> = Mutex([:])

    /// Of the volume's disk, which is not used.
    let serial: String

    private var path: String { "\(Self.directory)/\(serial)" }

    private var isMounted: Bool {
        var own: stat = stat()
        var parent: stat = stat()
        return lstat(path, &own) == 0 && lstat(Self.directory, &parent) == 0 && own.st_dev != parent.st_dev
    }

    /// The serials of those that this mount namespace has.
    static var present: [String] { ((try? listFolder(directory)) ?? []).filter { MemoryVolume(serial: $0).isMounted } }

    /// Keeps these volumes for the mount namespace that this process is about to enter, and creates those that are missing.
    static func carry(_ serials: [String]) throws(SystemError) {
        for serial in serials {
            let volume: MemoryVolume = MemoryVolume(serial: serial)
            try volume.provide()
            let copy: Int32 = try check("open_tree", serial) { covey_clone_mount(volume.path) }
            inherited.withLock { $0[serial] = copy }
        }
    }

    /// Puts the file system at its place in this mount namespace. A new one has the mode 0. Idempotent.
    func provide() throws(SystemError) {
        guard !isMounted else { return }
        try makeFolder(path)
        if let copy = Self.inherited.withLock({ $0.removeValue(forKey: serial) }) {
            defer { close(copy) }
            try check("move_mount", serial) { covey_attach_mount(copy, path) }
        } else {
            try mountFileSystem("tmpfs", "tmpfs", path, 0, "mode=0")
        }
        // What one member mounts below it is not for the others.
        try mountFileSystem("none", nil, path, COVEY_MOUNT_PRIVATE)
    }

    /// The first member to mount it gives it its size, owner and mode.
    func mount(_ mount: GuestMount) throws(SystemError) {
        try provide()
        if try FileFacts(path).mode == 0 {
            let limits: [String] = mount.options.filter { $0.hasPrefix("size=") || $0.hasPrefix("nr_inodes=") }
            if !limits.isEmpty {
                try mountFileSystem("none", nil, path, COVEY_MOUNT_REMOUNT, limits.joined(separator: ","))
            }
            try check("chown", serial) {
                chown(path, Self.number("uid", in: mount) ?? 0, Self.number("gid", in: mount) ?? 0)
            }
            try check("chmod", serial) { chmod(path, Self.number("mode", in: mount, radix: 8) ?? 0o1777) }
        }
        let switches: [String: UInt] = [
            "ro": COVEY_MOUNT_READ_ONLY, "noexec": COVEY_MOUNT_NO_EXEC, "nosuid": COVEY_MOUNT_NO_SUID,
            "nodev": COVEY_MOUNT_NO_DEV,
        ]
        var flags: UInt = COVEY_MOUNT_REMOUNT | COVEY_MOUNT_BIND
        for option in mount.options { flags |= switches[option] ?? 0 }
        try mountFileSystem("none", nil, path, flags)
        try StagedMount.bind(part: mount, of: path)
    }

    /// For the keeper, when the last member that has it is gone. Idempotent.
    func remove() throws(SystemError) {
        if isMounted { try check("umount", path) { covey_unmount(path, COVEY_UNMOUNT_DETACH) } }
        _ = rmdir(path)
    }

    private static func number(_ key: Substring, in mount: GuestMount, radix: Int = 10) -> UInt32? {
        let parts = mount.options.map { $0[...].parts(61) }.last { $0.count == 2 && $0[0] == key }
        return parts.flatMap { UInt32($0[1], radix: radix) }
    }
}
