package import CoveyModel
internal import CoveyVMM

extension QEMUMachine: DiskChangingVMM {
    /// Source: QEMU, qapi/block-core.json (`block_resize`).
    package func grow(disk: Int, to size: ByteCount) async throws {
        try await client.execute(
            "block_resize",
            .object([
                "node-name": .string("\(QEMUCommandLine.diskNode)\(disk)"), "size": .integer(size.bytes),
            ]))
    }

    package func limit(disk: Int, to limit: TrafficLimit?) async throws {
        try await self.limit(node: "\(QEMUCommandLine.diskNode)\(disk)", to: limit)
    }

    /// A limit that QEMU was started with is a group of its own, in front of the disk; another one is the device's.
    /// Source: QEMU, qapi/block-core.json (`ThrottleLimits`, `block_set_io_throttle`), qapi/qom.json.
    func limit(node: String, to limit: TrafficLimit?) async throws {
        let wanted = limit ?? TrafficLimit()
        let group = QEMUCommandLine.limitGroup(node)
        let objects = try await client.execute("qom-list", .object(["path": .string("/objects")]))
        if case .array(let names) = objects, names.contains(where: { $0["name"]?.text == group }) {
            try await client.execute(
                "qom-set",
                .object([
                    "path": .string("/objects/\(group)"), "property": .string("limits"),
                    "value": .object(QEMUCommandLine.throttleMembers(wanted).reduce(into: [:]) { $0[$1.0] = $1.1 }),
                ]))
            return
        }
        var arguments: [String: JSONValue] = ["id": .string(QEMUCommandLine.backend(node))]
        for name in ["bps_rd", "bps_wr", "iops_rd", "iops_wr"] { arguments[name] = .integer(0) }
        for (name, value) in QEMUCommandLine.throttleMembers(wanted) {
            switch name {
            case "bps-total": arguments["bps"] = value
            case "iops-total": arguments["iops"] = value
            case _: arguments["bps_max"] = value
            }
        }
        try await client.execute("block_set_io_throttle", .object(arguments))
    }
}
