internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The `/dev` of a confined container, and the filter that keeps it from opening nodes that it creates itself.
/// Source: OCI runtime specification, config-linux.md, "Default Devices".
final class ConfinedDevices {
    private static let place: String = "/dev/.covey-devices"
    private static let standardNames: [String] = ["null", "zero", "full", "random", "urandom", "tty"]
    /// Any node can be created. Terminals and TUN can also be opened.
    private static let standardRules: [String] = ["a *:* m", "c 5:2 rw", "c 136:* rw", "c 10:200 rw"]

    private let nodes: [(path: String, access: DeviceRule.Access)]
    private let rules: [DeviceRule]
    private var isBuilt: Bool = false
    /// The paths of the cgroups that have the filter.
    private var limited: Set<String> = []

    init(_ options: Confinement) {
        nodes = (Self.standardNames.map { "/dev/\($0):rwm" } + options.devices).compactMap { Confinement.device($0) }
        rules = (Self.standardRules + options.deviceRules).compactMap { DeviceRule($0) }
    }

    /// The directory to mount at `/dev`, which is built at the first call.
    func directory() throws(SystemError) -> String {
        guard !isBuilt else { return Self.place }
        try makeFolder(Self.place)
        try mountFileSystem("tmpfs", "tmpfs", Self.place, COVEY_MOUNT_NO_SUID, "mode=755,size=65536k")
        for node in nodes { try copy(node.path) }
        let links: [String: String] = [
            "fd": "/proc/self/fd", "stdin": "/proc/self/fd/0", "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2",
            "core": "/proc/kcore", "ptmx": "pts/ptmx",
        ]
        for (name, target) in links { try check("symlink", name) { symlink(target, "\(Self.place)/\(name)") } }
        for name in ["pts", "shm", "mqueue"] where fileExists("/dev/\(name)") {
            try makeFolder("\(Self.place)/\(name)", mode: 0o755)
            try mountFileSystem("/dev/\(name)", nil, "\(Self.place)/\(name)", COVEY_MOUNT_BIND)
        }
        // The processes get mount namespaces of their own, which must see the agent's later mounts.
        try mountFileSystem("none", nil, "/", COVEY_MOUNT_SHARED | COVEY_MOUNT_RECURSIVE)
        isBuilt = true
        return Self.place
    }

    /// Gives a cgroup the filter, and creates it if it is missing. Idempotent.
    @discardableResult
    func limit(_ group: MemberGroup) throws(SystemError) -> MemberGroup {
        if limited.contains(group.path), fileExists(group.path) { return group }
        try makeFolder(group.path, mode: 0o755)
        var all: [DeviceRule] = rules
        for node in nodes {
            let facts: stat = try Self.facts(of: node.path)
            let number: UInt64 = UInt64(facts.st_rdev)
            // Source: linux/kdev_t.h.
            let major: UInt64 = (number >> 8) & 0xfff
            let minor: UInt64 = (number & 0xff) | ((number >> 12) & 0xfff00)
            let kind: DeviceRule.Kind = facts.st_mode & S_IFMT == S_IFBLK ? .block : .character
            all.append(DeviceRule(kind, major: Int32(major), minor: Int32(minor), node.access))
        }
        let encoded: [covey_device_rule] = all.map {
            covey_device_rule(
                kind: $0.kind.rawValue, access: $0.access.rawValue, major: $0.major ?? -1, minor: $0.minor ?? -1)
        }
        let directory: FileDescriptor = try openFile(group.path, [.readOnly, .directory])
        try check("bpf", "the device filter") { covey_limit_devices(directory.raw, encoded, encoded.count) }
        try directory.close()
        limited.insert(group.path)
        return group
    }

    private func copy(_ path: String) throws(SystemError) {
        let facts: stat = try Self.facts(of: path)
        let target: String = Self.place + String(path.dropFirst("/dev".count))
        guard !fileExists(target) else { return }
        try makeFolder(parentFolder(target), mode: 0o755)
        try check("mknod", path) { mknod(target, facts.st_mode, facts.st_rdev) }
        try check("chmod", path) { chmod(target, facts.st_mode & 0o777) }
    }

    private static func facts(of path: String) throws(SystemError) -> stat {
        var facts: stat = stat()
        try check("lstat", path) { lstat(path, &facts) }
        return facts
    }
}
