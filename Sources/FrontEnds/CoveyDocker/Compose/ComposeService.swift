internal import CoveyHTTP
internal import CoveyModel

/// Translates a service of `docker compose config --format json` into what Compose sends when it creates a container.
struct ComposeService {
    /// The fields of `HostConfig` whose value matters only as it is written, by their keys in a service.
    private static let hostFields = [
        "blkio_config": "BlkioDeviceReadBps", "cap_add": "CapAdd", "cap_drop": "CapDrop", "cgroup": "CgroupnsMode",
        "cgroup_parent": "CgroupParent",
        "cpu_count": "CpuCount", "cpu_percent": "CpuPercent", "cpu_rt_period": "CpuRealtimePeriod",
        "cpu_rt_runtime": "CpuRealtimeRuntime", "cpu_shares": "CpuShares", "cpuset": "CpusetCpus",
        "device_cgroup_rules": "DeviceCgroupRules", "dns": "Dns", "dns_opt": "DnsOptions",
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
            guard ["volumes", "ports", "devices"].contains(key), let items = value.elements else {
                return (key, [whole], nil)
            }
            return (key, items.compactMap { Self.request(key, .array([$0])) }, whole)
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
        case "devices": return host("Devices", .array((value.elements ?? []).map(device)))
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

    /// Older versions of Compose print `SOURCE[:TARGET[:PERMISSIONS]]`.
    private static func device(_ item: JSONValue) -> JSONValue {
        let parts = item.text?.split(separator: ":").map { JSONValue.string(String($0)) } ?? []
        return .fields([
            "PathOnHost": item["source"] ?? parts.first, "PathInContainer": item["target"] ?? parts.dropFirst().first,
        ])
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
