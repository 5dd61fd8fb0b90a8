internal import CoveyHTTP
internal import CoveyModel

/// Translates a service of `docker compose config --format json` into what Compose sends when it creates a container.
struct ComposeService {
    /// The fields of `HostConfig` whose value matters only as it is written, by their keys in a service.
    private static let hostFields = [
        "blkio_config": "BlkioDeviceReadBps", "cap_drop": "CapDrop", "cgroup": "CgroupnsMode",
        "cgroup_parent": "CgroupParent",
        "cpu_count": "CpuCount", "cpu_percent": "CpuPercent", "cpu_rt_period": "CpuRealtimePeriod",
        "cpu_rt_runtime": "CpuRealtimeRuntime", "cpu_shares": "CpuShares", "cpuset": "CpusetCpus",
        "device_cgroup_rules": "DeviceCgroupRules", "devices": "Devices", "dns": "Dns", "dns_opt": "DnsOptions",
        "dns_search": "DnsSearch", "extra_hosts": "ExtraHosts", "gpus": "DeviceRequests", "isolation": "Isolation",
        "mem_reservation": "MemoryReservation", "mem_swappiness": "MemorySwappiness", "memswap_limit": "MemorySwap",
        "oom_kill_disable": "OomKillDisable", "oom_score_adj": "OomScoreAdj", "pids_limit": "PidsLimit",
        "runtime": "Runtime",
        "security_opt": "SecurityOpt", "storage_opt": "StorageOpt", "sysctls": "Sysctls", "userns_mode": "UsernsMode",
        "uts": "UTSMode", "annotations": "Annotations", "network_mode": "NetworkMode", "ipc": "IpcMode",
        "pid": "PidMode",
    ]
    private static let bodyFields = [
        "domainname": "Domainname", "hostname": "Hostname", "labels": "Labels", "stop_signal": "StopSignal",
        "working_dir": "WorkingDir",
    ]

    let name: String
    let keys: [String: JSONValue]

    /// The request of each key that can be refused. A list is tried item by item, so that one refusal hides no other, and
    /// then as a whole, for its length.
    var requests: [(key: String, parts: [JSONValue], whole: JSONValue?)] {
        keys.sorted { $0.key < $1.key }.compactMap { key, value in
            guard let whole = Self.request(key, value) else { return nil }
            guard ["volumes", "ports"].contains(key), let items = value.elements else { return (key, [whole], nil) }
            return (key, items.compactMap { Self.request(key, .array([$0])) }, whole)
        }
    }

    /// Its volumes by name and its bind mounts by path, and whether it writes to each.
    var mounts: [(source: String, writes: Bool)] {
        (keys["volumes"]?.elements ?? []).compactMap { mount in
            guard let source = mount["source"]?.text, !source.hasSuffix("docker.sock"), !source.hasPrefix("/dev/")
            else { return nil }
            return (source, mount["read_only"] != .bool(true))
        }
    }

    /// The services whose namespaces or volumes it takes.
    var joined: [String] {
        let modes = ["network_mode", "ipc", "pid"].compactMap { keys[$0]?.text }.filter { $0.hasPrefix("service:") }
        return modes.compactMap { $0.halves(":").value }
            + (keys["volumes_from"]?.elements ?? []).compactMap { $0.text?.halves(":").name }
    }

    func sharesKernel(with other: ComposeService) -> Bool {
        if joined.contains(other.name) || other.joined.contains(name) { return true }
        return mounts.contains { own in
            other.mounts.contains { theirs in
                if own.source == theirs.source { return own.writes || theirs.writes }
                return own.writes && theirs.writes
                    && (own.source.hasPrefix("\(theirs.source)/") || theirs.source.hasPrefix("\(own.source)/"))
            }
        }
    }

    private static func request(_ key: String, _ value: JSONValue) -> JSONValue? {
        func host(_ field: String, _ value: JSONValue?) -> JSONValue? {
            value.map { ["HostConfig": .object([field: $0])] }
        }
        if let field = bodyFields[key] { return .object([field: value]) }
        if let field = hostFields[key] {
            return host(field, value.text.map { .string($0.replacing("service:", with: "container:")) } ?? value)
        }
        switch key {
        case "volumes": return host("Mounts", .array((value.elements ?? []).map(mount)))
        case "ports":
            let bindings = Dictionary(grouping: value.elements ?? []) {
                "\($0["target"]?.whole ?? 0)/\($0["protocol"]?.text ?? "tcp")"
            }
            return host(
                "PortBindings",
                .object(
                    bindings.mapValues {
                        .array($0.map { .fields(["HostIp": $0["host_ip"], "HostPort": $0["published"]]) })
                    }))
        case "logging": return host("LogConfig", .fields(["Type": value["driver"], "Config": value["options"]]))
        case "deploy": return host("DeviceRequests", value["resources"]?["reservations"]?["devices"])
        case "networks":
            let endpoints = value.members.mapValues {
                JSONValue.fields([
                    "DriverOpts": $0["driver_opts"],
                    "IPAMConfig": JSONValue.fields(["LinkLocalIPs": $0["link_local_ips"]]),
                ])
            }
            return ["NetworkingConfig": ["EndpointsConfig": .object(endpoints)]]
        default: return nil
        }
    }

    private static func mount(_ item: JSONValue) -> JSONValue {
        .fields([
            "Type": item["type"], "Source": item["source"], "Target": item["target"], "ReadOnly": item["read_only"],
            "BindOptions": JSONValue.fields(["Propagation": item["bind"]?["propagation"]]),
            "VolumeOptions": JSONValue.fields([
                "NoCopy": item["volume"]?["nocopy"], "Subpath": item["volume"]?["subpath"],
            ]),
        ])
    }
}
