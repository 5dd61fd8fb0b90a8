internal import CoveyModel
internal import CoveyVMM

/// Limits the guest's I/O at its devices. Block jobs and exports work on the nodes below, so they are not limited.
///
/// Up to release 0.2.0, a disk that was limited at its launch got a throttle node, which limits those too.
/// Source: QEMU, docs/throttle.txt, qapi/block.json (`block_set_io_throttle`).
struct DiskLimits: Sendable {
    /// QEMU's `THROTTLE_VALUE_MAX`.
    private static let mostPerSecond: Int64 = 1_000_000_000_000_000
    /// Follows a disk's node in the name of its throttle node's group.
    private static let groupSuffix = "-limit"

    let client: QMPClient

    /// Limits the disks of a QEMU that has just been launched.
    func apply(_ plan: LaunchPlan) async throws {
        guard let limit = plan.diskLimit else { return }
        for (index, disk) in plan.disks.enumerated() where disk.takesLimit {
            try await limitDevice(of: QEMUCommandLine.node(disk, at: index), to: limit)
        }
    }

    /// Changes a disk's limit; nil removes it.
    func set(_ limit: TrafficLimit?, on node: String) async throws {
        try await limitDevice(of: node, to: limit ?? TrafficLimit())
        if try await throttledNodes().contains(node) { try await clearGroup(of: node) }
    }

    /// Gives a disk the lower of each of its present rates and a limit's.
    func lower(to limit: TrafficLimit, on node: String) async throws {
        let backend: String = QEMUCommandLine.backend(node)
        let block: JSONValue? = try await client.list("query-block").first { $0["qdev"]?.text == backend }
        try await limitDevice(of: node, to: Self.lower(of: limit, and: block?["inserted"]))
    }

    /// - Parameter present: A `BlockDeviceInfo`, in which 0 is unlimited.
    static func lower(of limit: TrafficLimit, and present: JSONValue?) -> TrafficLimit {
        func rate(_ name: String) -> Int64? {
            guard let value = present?[name]?.whole, value > 0 else { return nil }
            return value
        }
        var lower: TrafficLimit = limit
        if let bytes = rate("bps"), bytes < (limit.bytesPerSecond ?? Int64.max) {
            lower.bytesPerSecond = bytes
            lower.burstBytes = rate("bps_max")
        }
        if let operations = rate("iops"), operations < (limit.operationsPerSecond ?? Int64.max) {
            lower.operationsPerSecond = operations
        }
        return lower
    }

    /// Moves the limits of throttle nodes to their devices. The guest is limited throughout, even if this is interrupted.
    func moveToDevices() async throws {
        let throttled = try await throttledNodes()
        guard !throttled.isEmpty else { return }
        // A group outlives a disk that was unplugged.
        for node in try await client.disks().map(\.node) where throttled.contains(node) {
            let limits = try await client.execute("qom-get", .object(Self.property(of: node)))
            func rate(_ name: String) -> Int64? { limits[name]?.whole.flatMap { $0 > 0 ? $0 : nil } }
            let limit = TrafficLimit(
                bytesPerSecond: rate("bps-total"), operationsPerSecond: rate("iops-total"),
                burstBytes: rate("bps-total-max"))
            guard limit != TrafficLimit() else { continue }
            try await limitDevice(of: node, to: limit)
            try await clearGroup(of: node)
        }
    }

    /// A limit as arguments of `block_set_io_throttle`, in which 0 is unlimited.
    ///
    /// QEMU refuses a burst of less than a second's worth. Without one, a tenth of a second's worth passes at once.
    static func rates(_ limit: TrafficLimit) -> [String: Int64] {
        let bytes = min(max(limit.bytesPerSecond ?? 0, 0), mostPerSecond)
        let burst = min(limit.burstBytes ?? 0, mostPerSecond)
        let operations = min(max(limit.operationsPerSecond ?? 0, 0), mostPerSecond)
        return [
            "bps": bytes, "bps_max": bytes > 0 && burst >= bytes ? burst : 0, "iops": operations,
            "bps_rd": 0, "bps_wr": 0, "iops_rd": 0, "iops_wr": 0,
        ]
    }

    func limitDevice(of node: String, to limit: TrafficLimit) async throws {
        var arguments = Self.rates(limit).mapValues(JSONValue.integer)
        arguments["id"] = .string(QEMUCommandLine.backend(node))
        try await client.execute("block_set_io_throttle", .object(arguments))
    }

    private func throttledNodes() async throws -> [String] {
        try await client.list("qom-list", .object(["path": .string("/objects")]))
            .compactMap { $0["name"]?.text }
            .filter { $0.hasSuffix(Self.groupSuffix) }
            .map { String($0.dropLast(Self.groupSuffix.count)) }
    }

    private func clearGroup(of node: String) async throws {
        var arguments = Self.property(of: node)
        arguments["value"] = .object([
            "bps-total": .integer(0), "bps-total-max": .integer(0), "iops-total": .integer(0),
        ])
        try await client.execute("qom-set", .object(arguments))
    }

    private static func property(of node: String) -> [String: JSONValue] {
        ["path": .string("/objects/\(node)\(groupSuffix)"), "property": .string("limits")]
    }
}
