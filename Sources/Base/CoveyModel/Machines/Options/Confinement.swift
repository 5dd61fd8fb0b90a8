/// What a container's processes may do inside their VM. The defaults are Docker's.
/// Property names are stored and printed keys.
package struct Confinement: Hashable, Codable, Sendable {
    /// The names of Linux's capabilities, in the order of their numbers. Source: linux/capability.h.
    package static let capabilityNames: [String] = [
        "CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP",
        "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW", "IPC_LOCK", "IPC_OWNER",
        "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT", "SYS_ADMIN", "SYS_BOOT", "SYS_NICE",
        "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD", "LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP",
        "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG", "WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF",
        "CHECKPOINT_RESTORE",
    ]
    package static let defaultMaskedPaths: [String] = [
        "/proc/acpi", "/proc/asound", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/sched_debug",
        "/proc/scsi", "/proc/timer_list", "/proc/timer_stats", "/sys/devices/virtual/powercap", "/sys/firmware",
    ]
    package static let defaultReadOnlyPaths: [String] = [
        "/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger",
    ]
    private static let defaultCapabilities: [String] = [
        "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
        "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
    ]
    private static let all: String = "ALL"

    /// Whether the capabilities, devices, paths and system calls are also limited while it has its kernel to itself.
    @FalseWhenAbsent package var appliesAlone: Bool = false
    /// Whether none of those four is limited.
    @FalseWhenAbsent package var privileged: Bool = false
    /// Names from ``capabilityNames``, or `ALL`.
    @EmptyWhenAbsent package var addedCapabilities: [String] = []
    @EmptyWhenAbsent package var droppedCapabilities: [String] = []
    /// Whether setuid programs and file capabilities give no rights.
    @FalseWhenAbsent package var noNewPrivileges: Bool = false
    /// Whether it has no seccomp filter.
    @FalseWhenAbsent package var allowsAllSystemCalls: Bool = false
    /// Further devices of the VM that it has, as `PATH:ACCESS`, such as `/dev/fuse:rwm`.
    @EmptyWhenAbsent package var devices: [String] = []
    /// Further devices that it may open, each the text of a ``DeviceRule``.
    @EmptyWhenAbsent package var deviceRules: [String] = []
    /// Whether ``maskedPaths`` and ``readOnlyPaths`` take the place of the defaults.
    @FalseWhenAbsent package var replacesPaths: Bool = false
    /// Paths below `/proc` and `/sys`.
    @EmptyWhenAbsent package var maskedPaths: [String] = []
    @EmptyWhenAbsent package var readOnlyPaths: [String] = []
    /// The most processes and threads that it may have; nil is no limit.
    package var pidsLimit: Int64?

    package init() {}

    /// A bit for each capability that it has. An added capability wins over a dropped one, unless all are added.
    package var capabilities: UInt64 {
        if privileged { return Self.bits([Self.all]) }
        let dropped: UInt64 = Self.bits(droppedCapabilities)
        if addedCapabilities.contains(Self.all) {
            return Self.bits([Self.all]) & ~Self.bits(droppedCapabilities.filter { $0 != Self.all })
        }
        return (Self.bits(Self.defaultCapabilities) & ~dropped) | Self.bits(addedCapabilities)
    }

    /// Whether it restricts a VM that has its kernel to itself.
    package var restrictsAlone: Bool { appliesAlone && !privileged || noNewPrivileges || pidsLimit != nil }

    /// Errors: ``ErrorCode/invalid``.
    package func check() throws(CoveyError) {
        let lists: [[String]] = [
            addedCapabilities, droppedCapabilities, devices, deviceRules, maskedPaths, readOnlyPaths,
        ]
        guard lists.allSatisfy({ $0.count <= 256 }) else {
            throw CoveyError(.invalid, "too many capabilities, devices or masked paths", remedy: "use at most 256")
        }
        for name in addedCapabilities + droppedCapabilities where Self.bits([name]) == 0 {
            throw CoveyError(.invalid, "unknown capability \"\(name)\"", remedy: "use a name such as NET_ADMIN, or ALL")
        }
        for rule in deviceRules where DeviceRule(rule) == nil {
            throw CoveyError(.invalid, "the device rule \"\(rule)\" is not valid", remedy: "write it as c 10:229 rwm")
        }
        for device in devices where Self.device(device) == nil {
            throw CoveyError(.invalid, "the device \"\(device)\" is not valid", remedy: "write it as /dev/fuse:rwm")
        }
        for path in maskedPaths + readOnlyPaths where !Self.isPath(path, below: ["proc", "sys"]) {
            throw CoveyError(
                .invalid, "\(path) cannot be masked or made read-only, since it is not below /proc or /sys",
                remedy: "cover it with a read-only tmpfs, or with a bind mount of /dev/null")
        }
        if let pidsLimit, !(1...4_194_304).contains(pidsLimit) {
            throw CoveyError(.invalid, "a limit of \(pidsLimit) processes is out of range", remedy: "use 1 to 4194304")
        }
    }

    /// Reads an entry of ``devices``; nil if it is not valid.
    package static func device(_ text: String) -> (path: String, access: DeviceRule.Access)? {
        let parts: [String] = text.split(separator: ":").map { String($0) }
        guard parts.count == 2, isPath(parts[0], below: ["dev"]), let access = DeviceRule.Access(letters: parts[1])
        else { return nil }
        return (parts[0], access)
    }

    private static func isPath(_ path: String, below directories: [Substring]) -> Bool {
        let parts: [Substring] = path.split(separator: "/")
        return path.hasPrefix("/") && parts.count > 1 && directories.contains(parts[0]) && !parts.contains("..")
            && path.utf8.count <= 1024 && !path.utf8.contains(0)
    }

    private static func bits(_ names: [String]) -> UInt64 {
        var bits: UInt64 = 0
        for (number, name) in capabilityNames.enumerated() where names.contains(name) || names.contains(all) {
            bits |= UInt64(1) << UInt64(number)
        }
        return bits
    }
}
