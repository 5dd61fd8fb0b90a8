internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The disks of a machine beside its root: their names, and where they are seen. It remembers nothing: the kernel knows
/// what is mounted.
enum MachineDisks {
    /// Mounts a disk, unless it is mounted already, and seeds it if it is new.
    /// Errors: what could not be put where, and why.
    static func mount(_ requested: GuestMount) throws(CoveyError) {
        let mount = requested.resolved
        do throws(SystemError) {
            try put(mount)
        } catch  where !mount.subpath.isEmpty && error.isErrno(ENOENT) {
            // Docker's CLI chooses its exit code by these words.
            throw CoveyError(
                .notFound, "the subpath \(mount.subpath) of the volume at \(mount.path): no such file or directory",
                remedy: "create it in the volume first")
        } catch  where ![.ext4, .raw, .memory].contains(mount.content) {
            throw CoveyError(
                error.isErrno(ENODEV) ? .unsupported : .failure,
                "the shared directory could not be mounted at \(mount.path): \(error)",
                remedy: error.isErrno(ENODEV)
                    ? "the VM's kernel has no virtiofs; choose one that has it (covey kernel inspect)"
                    : "check the VM's console (covey logs --console)")
        } catch {
            throw CoveyError(
                .failure, "the disk \(mount.serial) could not be mounted at \(mount.path): \(error)",
                remedy: error.isErrno(EROFS)
                    ? "it was not unmounted cleanly; attach it read-write to a VM and start that VM once"
                    : "check the VM's console (covey logs --console)")
        }
        guard mount.content == .ext4 || mount.content == .memory else { return }
        let seed = VolumeSeed(
            path: mount.path, copiesContent: mount.serial != GuestMount.scratchSerial, repeats: mount.seedsWhenEmpty,
            skipsImage: mount.skipsImage)
        if (try? FileFacts(mount.path))?.kind == .folder, access(mount.path, W_OK) == 0 { try seed.run() }
        guard mount.readOnly else { return }
        do throws(SystemError) {
            if mount.seedsWhenEmpty, !mount.skipsImage { try seed.showImageIfNew() }
            try MountLayout.makeReadOnly(mount.path)
        } catch { throw error.coveyError }
    }

    /// Mounts a disk. Blocks that the guest frees are discarded, so that the host gets the space back.
    static func mountExt4(_ device: String, at path: String, readOnly: Bool) throws(SystemError) {
        try mountFileSystem(device, "ext4", path, readOnly ? COVEY_MOUNT_READ_ONLY : 0, readOnly ? nil : "discard")
    }

    private static func put(_ mount: GuestMount) throws(SystemError) {
        switch mount.content {
        case .raw:
            let device = try MachineBoot.awaitDisk(mount.serial)
            try makeFolder(parentFolder(mount.path), mode: 0o755)
            if (try? FileFacts(mount.path))?.kind == .link { try removeFile(mount.path) }
            try check("symlink", mount.path) { symlink(device, mount.path) }
        case .share:
            let line = "\(mount.serial) \(mount.path) virtiofs "
            let mounts = (try? readText("/proc/self/mounts")) ?? ""
            if mounts.split(separator: "\n").contains(where: { $0.hasPrefix(line) }) { return }
            try ShareMounts.mountShare(mount)
        case .copy: try ShareMounts.mountCopy(mount)
        case .null: try ShareMounts.bind("/dev/null", mount)
        case .memory: try MemoryVolume(serial: mount.serial).mount(mount)
        case .ext4:
            let device = try MachineBoot.awaitDisk(mount.serial)
            if mounted().contains(where: { $0.device == device && $0.path == mount.path }) { return }
            guard mount.subpath.isEmpty else {
                return try StagedMount.with { path throws(SystemError) in
                    try mountVolume(device, at: path, mount)
                } _: { root throws(SystemError) in
                    try StagedMount.bind(part: mount, of: root)
                }
            }
            try makeFolder(mount.path, mode: 0o755)
            try MountLayout.changeMount(at: mount.path) { () throws(SystemError) in
                try mountVolume(device, at: mount.path, mount)
            }
        }
    }

    /// All mounts of a disk have one superblock, and the kernel refuses one that asks for the other mode.
    private static func mountVolume(_ device: String, at path: String, _ mount: GuestMount) throws(SystemError) {
        let writes = !mount.readOnly || mount.isDiskWritable
        do throws(SystemError) {
            try mountExt4(device, at: path, readOnly: !writes)
        } catch  where error.isErrno(EBUSY) {
            try mountExt4(device, at: path, readOnly: writes)
            if writes { try mountFileSystem("none", nil, path, COVEY_MOUNT_REMOUNT, "discard") }
        }
        guard !mount.readOnly else { return }
        attempt { () throws(SystemError) in try FileSystemGrowth.run(disk: device, mountedAt: path) }
    }

    /// Lets the file system on a disk take all of it, once the kernel has heard of its size.
    /// Errors: ``ErrorCode/unavailable`` before that, ``ErrorCode/notFound`` where no such disk is in use.
    static func grow(_ serial: String, to bytes: UInt64) throws(CoveyError) {
        guard let disk = disk(serial),
            let place = everything().first(where: { $0.device == "/dev/\(disk)" && $0.type == "ext4" })
        else { throw CoveyError(.notFound, "disk \(serial) has no mounted ext4 file system") }
        do throws(SystemError) {
            let seen = 512 * (UInt64(try readText("/sys/block/\(disk)/size").trimmed) ?? 0)
            if seen >= bytes { return try FileSystemGrowth.run(disk: place.device, mountedAt: place.path) }
        } catch {
            throw error.coveyError
        }
        throw CoveyError(.unavailable, "the guest does not see disk \(serial) at its new size yet")
    }

    /// The kernel's name of the disk with a serial; nil where it sees none.
    static func disk(_ serial: String) -> String? {
        ((try? listFolder("/sys/block")) ?? []).first { MachineDisks.serial(of: $0) == serial }
    }

    /// The serial of a disk by the kernel's name; nil where it has none.
    static func serial(of disk: String) -> String? {
        TemplateBoot.arguments.serial(of: disk) ?? (try? readText("/sys/block/\(disk)/serial"))?.trimmed
    }

    /// Disks that are mounted somewhere but at the root, in the order in which they were.
    static func mounted() -> [(device: String, path: String)] {
        everything().filter { $0.path != "/" }.map { ($0.device, $0.path) }
    }

    private static func everything() -> [(device: String, path: String, type: String)] {
        ((try? readText("/proc/self/mounts")) ?? "").split(separator: "\n").compactMap { line in
            let parts = line.split(separator: " ").map { String($0) }
            guard parts.count > 2, parts[0].hasPrefix("/dev/vd") else { return nil }
            return (parts[0], parts[1], parts[2])
        }
    }

    /// Unmounts the disks that are mounted, once nothing of the machine's runs any more; what is still in use becomes read-only,
    /// so that its journal is empty, too. Folders of the host stay: what was written there is there, and to unmount one
    /// that nobody serves any more never ends.
    static func settle() {
        for (_, path) in mounted().reversed() where covey_unmount(path, 0) != 0 {
            attempt { () throws(SystemError) in
                try mountFileSystem("none", nil, path, COVEY_MOUNT_REMOUNT | COVEY_MOUNT_READ_ONLY)
            }
        }
    }

    /// Makes `/dev/disk/by-id/virtio-SERIAL` for every disk, as udev would where there is one.
    static func nameDevices() {
        for disk in (try? listFolder("/sys/block")) ?? [] {
            guard let serial = MachineDisks.serial(of: disk), !serial.isEmpty else { continue }
            attempt { () throws(SystemError) in
                try makeFolder("/dev/disk/by-id", mode: 0o755)
                let name = "/dev/disk/by-id/virtio-\(serial)"
                if !fileExists(name) { try check("symlink", name) { symlink("../../\(disk)", name) } }
            }
        }
    }
}

extension GuestMount {
    /// The same mount at the path that the kernel lists it under. A raw disk's path is itself a link, and stays.
    var resolved: GuestMount {
        var mount = self
        if content != .raw { mount.path = resolvedPath(path) }
        return mount
    }
}
