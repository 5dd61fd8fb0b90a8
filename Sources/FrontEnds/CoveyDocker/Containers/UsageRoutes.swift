internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes

/// What runs in a container, and what it uses.
enum UsageRoutes {
    static let all = [
        Route("GET /containers/*/stats", streams: true, stats), Route("GET /containers/*/top", streams: true, top),
    ]

    private static func stats(_ call: Call) async throws {
        let streams = call["stream"] == nil || call.flag("stream")
        var (container, previous) = (try await call.container(), JSONValue?.none)
        while true {
            let figures =
                container.machine.isUp ? try await call.client.machines.stats([container.vm]).first?.figures : nil
            let sample = sample(container, figures ?? MachineFigures(at: wallClockTime()))
            let entry = sample.with([
                "preread": (previous ?? sample)["read"], "precpu_stats": (previous ?? sample)["cpu_stats"],
            ])
            // A rate needs two samples.
            if !streams, previous != nil || call.flag("one-shot") { return try await call.reply(entry) }
            if streams { try await call.emit(entry) }
            previous = sample
            // Docker's clients expect one sample a second.
            try await Task.sleep(for: .seconds(1))
            guard let now = try await ifFound({ [id = container.id] in try await call.container(id) }) else {
                return try await streams ? call.exchange.endStream() : call.reply(entry)
            }
            container = now
        }
    }

    private static func sample(_ container: Container, _ used: MachineFigures) -> JSONValue {
        let (spec, age) = (
            container.machine.spec, used.at.milliseconds - container.machine.metadata.createdAt.milliseconds
        )
        let disk: [JSONValue] = [
            .fields(["op": "read", "value": used.diskReadBytes]),
            .fields(["op": "write", "value": used.diskWrittenBytes]),
        ]
        return .fields([
            "id": container.id, "name": "/\(container.name)", "read": "\(used.at)",
            "cpu_stats": JSONValue.fields([
                "cpu_usage": ["total_usage": used.cpuNanoseconds], "online_cpus": spec.cpus,
                "system_cpu_usage": UInt64(clamping: age) &* 1_000_000 &* UInt64(spec.cpus),
            ]),
            "memory_stats": JSONValue.fields([
                "usage": used.guestMemoryUsed ?? used.memoryBytes, "limit": container.memoryLimit.bytes,
            ]),
            "blkio_stats": ["io_service_bytes_recursive": disk],
            "networks": [
                "eth0": [
                    "rx_bytes": used.receivedBytes, "rx_packets": used.receivedPackets, "tx_bytes": used.sentBytes,
                    "tx_packets": used.sentPackets,
                ]
            ],
        ])
    }

    private static func top(_ call: Call) async throws {
        let container = try await call.container()
        try container.checkRunning()
        guard call["ps_args"] == nil else { throw CoveyError.refusing("options for top", "run ps with docker exec") }
        let (output, command) = (
            Guarded([UInt8]()), ["/run/covey/tools/bin/busybox", "ps", "-o", "pid,user,ppid,args"]
        )
        _ = try await call.client.execs.run(container.vm, Program(arguments: command, workingDirectory: "/", user: "0"))
        { piece in
            if case .stdout(let bytes) = piece { output.use { $0 += bytes.prefix(HTTPLimits.output - $0.count) } }
        }
        let hasInit = container.machine.spec.runtime?.noInit != true
        let rows = String(decoding: output.use { $0 }, as: UTF8.self).split(separator: "\n").dropFirst()
            .map { $0.split(separator: " ", maxSplits: 3).map(String.init) }
            // Without the kernel's threads, Covey's init and ps itself.
            .filter {
                $0.count == 4 && !$0[3].hasPrefix("[") && !$0[3].hasPrefix(command[0]) && !(hasInit && $0[0] == "1")
            }
        try await call.reply(fields: ["Titles": ["PID", "USER", "PPID", "COMMAND"], "Processes": rows])
    }
}
