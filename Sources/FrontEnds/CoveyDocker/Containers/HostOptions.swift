internal import CoveyHTTP
internal import CoveyModel

/// Sorts the fields of `HostConfig` into those that are followed, those that get a warning, and those that are refused.
enum HostOptions {
    private static let followed: Set<String> = [
        "AutoRemove", "Binds", "ConsoleSize", "ContainerIDFile", "CpuPeriod", "CpuQuota", "ExtraHosts", "Init", "Links",
        "LogConfig", "Memory",
        "Mounts", "NanoCpus", "NetworkMode", "PortBindings", "PublishAllPorts", "ReadonlyRootfs", "RestartPolicy",
        "ShmSize", "StorageOpt", "Sysctls", "Tmpfs", "Ulimits", "Dns", "DnsOptions", "DnsSearch", "GroupAdd",
        "VolumesFrom", "VolumeDriver", "IpcMode", "PidMode", "UTSMode", "Devices",
        "CapAdd", "CapDrop", "Privileged", "DeviceCgroupRules", "SecurityOpt", "MaskedPaths", "ReadonlyPaths",
        "PidsLimit",
        // A VM has no swap, so it keeps every limit on that.
        "MemorySwap", "MemorySwappiness",
    ]

    /// What an update may change, so that an inspect shows it.
    static var updatable: Set<String> {
        Set(warned.keys).subtracting(["CgroupnsMode"])
            .union(["Memory", "MemorySwap", "MemorySwappiness", "RestartPolicy"])
    }

    /// Values that ask for what a VM has anyway.
    private static let defaults: [String: [JSONValue]] = [
        "CgroupnsMode": ["private"], "Isolation": ["default"],
        "Runtime": ["runc", "covey"],
        "UsernsMode": ["host"],
    ]

    /// Weights and hints, which forbid nothing.
    private static let warned = table([
        "BlkioWeight CpuShares MemoryReservation OomKillDisable OomScoreAdj":
            "a VM is limited by --cpus and --memory",
        "CgroupnsMode": "a container sees its own cgroup",
    ])

    private static let refused = table([
        "Cgroup CgroupParent":
            "a container does not run in the host's kernel; omit the option, or run the program on the host",
        "DeviceRequests":
            "a VM has its own /dev, with FUSE, TUN and loop devices; omit the option",
        "BlkioDeviceReadBps BlkioDeviceReadIOps BlkioDeviceWriteBps BlkioDeviceWriteIOps":
            "use covey vm set --disk-limit",
        "CpusetCpus CpusetMems": "a VM is not pinned to the host's CPUs; limit their number with --cpus",
        "KernelMemory KernelMemoryTCP": "use --memory, which includes the kernel's memory",
    ])

    /// The warnings for a container. Errors: ``ErrorCode/unsupported``, also for a field that is not known.
    static func check(_ host: Fields) throws -> [String] {
        var warnings: [String] = []
        for (key, value) in host.given.sorted(by: { $0.key < $1.key })
        where !followed.contains(key) && defaults[key]?.contains(value) != true {
            guard let reason = warned[key] else {
                throw CoveyError.refusing(key + (value.text.map { "=\($0)" } ?? ""), refused[key] ?? "omit the option")
            }
            warnings.append("\(key) has no effect: \(reason)")
        }
        if try host.text("IpcMode") == "host" {
            warnings.append("the host's IPC namespace is not joined: the container has its own, with a large /dev/shm")
        }
        if let mode = try host.text("UTSMode") {
            guard mode == "host" else { throw CoveyError(.invalid, "invalid UTS mode \(mode)", remedy: "use host") }
            warnings.append("the host's UTS namespace is not joined: the container gets the node's name")
        }
        for device in try host.objects("Devices") {
            let source = try device.text("PathOnHost") ?? ""
            try check(device: source, at: device.text("PathInContainer") ?? source)
        }
        let log = try host.object("LogConfig")
        let driver = try log.text("Type") ?? "json-file"
        guard ["json-file", "local", "none"].contains(driver) else {
            throw CoveyError.refusing("the log driver \(driver)", "read the output with docker logs")
        }
        if driver == "none" || log.given["Config"] != nil {
            warnings.append("LogConfig has no effect: Covey keeps and limits the output")
        }
        return warnings
    }

    /// Whether every VM has a device, or a directory of devices.
    static func isProvided(device path: String) -> Bool {
        let names = "net net/tun fuse kmsg null zero full random urandom tty loop-control".split(separator: " ")
        return (names.map(String.init) + (0..<8).map { "loop\($0)" }).contains { path == "/dev/\($0)" }
    }

    private static func check(device source: String, at path: String) throws {
        guard isProvided(device: source) else {
            throw CoveyError.refusing(
                "the host's device \(source)", "a VM has its own /dev, with FUSE, TUN and loop devices; omit the option"
            )
        }
        guard path == source else {
            throw CoveyError.refusing("the device \(source) at another path", "use it as \(source)")
        }
    }

    private static func table(_ rows: [String: String]) -> [String: String] {
        Dictionary(rows.flatMap { keys, text in keys.split(separator: " ").map { (String($0), text) } }) { $1 }
    }
}
