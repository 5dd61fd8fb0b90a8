internal import CoveySystem
internal import Glibc

/// The entries of `/dev` that udev or a container runtime would add to the kernel's own.
/// Source: OCI runtime specification, runtime-linux.md; Linux, admin-guide/devices.txt.
enum StandardDevices {
    /// Creates them. The kernel loads a device's driver when it is first opened.
    static func create() {
        let links = [
            ("fd", "self/fd"), ("stdin", "self/fd/0"), ("stdout", "self/fd/1"), ("stderr", "self/fd/2"),
            ("core", "kcore"),
        ]
        for (name, target) in links where symlink("/proc/\(target)", "/dev/\(name)") != 0 && errno != EEXIST {
            agentLog("\(SystemError("symlink", "/dev/\(name)"))")
        }
        attempt { () throws(SystemError) in try makeFolder("/dev/net", mode: 0o755) }
        node("/dev/net/tun", S_IFCHR, 0o666, major: 10, minor: 200)
        node("/dev/fuse", S_IFCHR, 0o666, major: 10, minor: 229)
        node("/dev/loop-control", S_IFCHR, 0o660, major: 10, minor: 237)
        for minor in dev_t(0)..<8 { node("/dev/loop\(minor)", S_IFBLK, 0o660, major: 7, minor: minor) }
    }

    private static func node(_ path: String, _ type: mode_t, _ mode: mode_t, major: dev_t, minor: dev_t) {
        let exists = mknod(path, type | mode, major << 8 | minor) == 0 || errno == EEXIST
        if !exists || chmod(path, mode) != 0 { agentLog("\(SystemError("mknod", path))") }
    }
}
