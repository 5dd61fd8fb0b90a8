internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore

/// What the daemon says of itself.
enum SystemRoutes {
    static let all = [
        Route("GET|HEAD /_ping", ping), Route("GET /version", version), Route("GET /info", info),
        Route("GET /system/df", usage),
    ]

    /// Clients choose features by the engine's version. This is the first release with API 1.44.
    private static let engine = "25.0.0+covey"

    private static func ping(_ call: Call) async throws {
        let headers = HTTPFields(named: [
            "Api-Version": DockerServer.version, "Ostype": "linux", "Builder-Version": "2",
            "Docker-Experimental": "false", "Swarm": "inactive",
        ])
        try await call.exchange.send(.ok, ByteBuffer(string: "OK"), type: "text/plain; charset=utf-8", headers: headers)
    }

    private static func version(_ call: Call) async throws {
        let node = try await call.server.ownClient().nodes.local().status
        let details = JSONValue.fields([
            "ApiVersion": DockerServer.version, "MinAPIVersion": DockerServer.oldestVersion, "Os": "linux",
            "Arch": node.architecture.goName, "GoVersion": "none",
        ])
        let components: [JSONValue] = [
            .fields(["Name": "Engine", "Version": engine, "Details": details]),
            .fields(["Name": "Covey", "Version": node.version]),
        ]
        try await call.reply(
            details.with(["Version": engine, "Platform": ["Name": "Covey"], "Components": components]))
    }

    private static func info(_ call: Call) async throws {
        let (node, states) = try await (call.server.ownClient().nodes.local(), call.containers().map(\.state))
        let (running, paused) = (states.count { $0 == "running" }, states.count { $0 == "paused" })
        try await call.reply(fields: [
            "ID": "\(node.metadata.id)", "Name": node.metadata.name, "ServerVersion": engine,
            "OperatingSystem": "Covey \(node.status.version)", "OSType": "linux",
            "Architecture": node.status.architecture.rawValue, "NCPU": node.status.cpus,
            "MemTotal": node.status.memory.bytes,
            "Containers": states.count, "ContainersRunning": running, "ContainersPaused": paused,
            "ContainersStopped": states.count - running - paused,
            "Images": call.images().count, "Driver": "covey", "LoggingDriver": "json-file", "CgroupVersion": "2",
            "MemoryLimit": true, "Debug": false, "ExperimentalBuild": false,
            "IndexServerAddress": "https://index.docker.io/v1/", "Labels": [String](), "SecurityOptions": [String](),
            "Swarm": ["LocalNodeState": "inactive"],
            "Plugins": ["Volume": ["local"], "Network": ["bridge", "null"], "Log": ["json-file"]],
            "SystemTime": "\(wallClockTime())",
        ])
    }

    private static func usage(_ call: Call) async throws {
        let (images, containers) = try await (call.images(), call.containers())
        try await call.reply(fields: [
            "LayersSize": images.map(\.size).reduce(0, +),
            "Containers": containers.map { $0.summary(networks: [], now: wallClockTime()) },
            "Images": images.map { image in
                image.summary.with(["SharedSize": 0, "Containers": containers.count { $0.imageID == image.id }])
            },
            "Volumes": call.volumes().map {
                $0.json.with([
                    "UsageData": [
                        "Size": $0.status.allocated?.bytes ?? 0, "RefCount": Int64($0.spec.attachments.count),
                    ]
                ])
            },
        ])
    }
}
