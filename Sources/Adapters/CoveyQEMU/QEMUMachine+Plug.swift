package import CoveyModel
internal import CoveySystem
package import CoveyVMM

extension QEMUDriver: PluggingVMMDriver {
    package var mostSlots: Int { Self.mostSlots }
}

/// Disks in ports of PCI Express, which take them while the machine runs.
/// Source: QEMU, docs/pcie.txt, qapi/block-core.json, qapi/misc.json (`add-fd`).
extension QEMUMachine: PluggingVMM {
    /// Sets of descriptors by places, above those of the command line.
    private static let firstSet: Int64 = 1000
    /// How long a guest may take to let go of a disk, from when it was asked.
    private static let unplugLimit = Duration.seconds(20)
    /// A guest whose agent has turned the port off does it within this; another one is asked by the port's button.
    private static let patience = Duration.seconds(4)
    private static let pause = Duration.milliseconds(50)

    package func plug(_ disk: DiskPlan, into slot: Int, limit: TrafficLimit?) async throws {
        let node = QEMUCommandLine.node(slot: slot)
        if try await hasDevice(QEMUCommandLine.device(node)) { return }
        try await close(slot)
        let file = try await pool.run { () throws(CoveyError) in
            do throws(SystemError) {
                return SharedDescriptor(try openFile(disk.path, disk.readOnly ? .readOnly : .readWrite))
            } catch {
                throw error.coveyError.with(context: "the disk cannot be opened")
            }
        }
        do {
            let set = Self.firstSet + Int64(slot)
            try await client.execute("add-fd", .object(["fdset-id": .integer(set)]), passing: file)
            for options in Self.nodes(disk, node, set) { try await client.execute("blockdev-add", options) }
            try await client.execute(
                "device_add",
                .object([
                    "driver": .string("virtio-blk-pci"), "bus": .string(QEMUCommandLine.port(slot)),
                    "id": .string(QEMUCommandLine.device(node)), "drive": .string(node),
                    "serial": .string(disk.serial),
                ]))
            if let limit { try await limits.set(limit, on: node) }
        } catch {
            var problem = CoveyError.wrapping(error)
            // In a task of its own, awaited here, since the caller's may have been cancelled.
            let undone = await Task { try await self.close(slot) }.result
            if case .failure(let failure) = undone { problem.causes.append("rollback failed: \(failure)") }
            throw problem
        }
    }

    package func unplug(slot: Int) async throws {
        try await awaitRelease(of: QEMUCommandLine.device(QEMUCommandLine.node(slot: slot)), "the disk in slot \(slot)")
        try await close(slot)
    }

    /// Waits until the guest has turned off a device's port.
    func awaitRelease(of device: String, _ what: String) async throws {
        try await withWorkDeadline(Self.unplugLimit, "waiting for the guest to release \(what)") {
            let start = ContinuousClock.now
            var isAsked = false
            // Looked at and not listened for: a daemon that comes later has missed the event.
            while try await self.hasDevice(device) {
                if !isAsked, ContinuousClock.now - start > Self.patience {
                    isAsked = true
                    try await self.askToLetGo(device)
                }
                try await Task.sleep(for: Self.pause)
            }
        }
    }

    package func limit(slot: Int, to limit: TrafficLimit?) async throws {
        try await limits.set(limit, on: QEMUCommandLine.node(slot: slot))
    }

    /// A file and what lies in it, as `blockdev-add` takes them; as the command line has them for other disks.
    static func nodes(_ disk: DiskPlan, _ node: String, _ set: Int64) -> [JSONValue] {
        let shared: [String: JSONValue] = [
            "discard": .string("unmap"), "read-only": .bool(disk.readOnly),
            "cache": .object(["direct": .bool(false), "no-flush": .bool(false)]),
        ]
        let file: [String: JSONValue] = [
            "driver": .string(disk.isDevice ? "host_device" : "file"), "node-name": .string("\(node)-file"),
            "filename": .string("/dev/fdset/\(set)"), "aio": .string("threads"),
        ]
        let image: [String: JSONValue] = [
            "driver": .string(disk.format.rawValue), "node-name": .string(node), "file": .string("\(node)-file"),
        ]
        return [file, image].map { .object($0.merging(shared) { $1 }) }
    }

    /// Presses the port's button. One that was pressed already is refused, and one that is just going is gone.
    func askToLetGo(_ device: String) async throws {
        do {
            try await client.execute("device_del", .object(["id": .string(device)]))
        } catch let error as CoveyError where error.code == .failure {}
    }

    func hasDevice(_ device: String) async throws -> Bool {
        let found = try await client.execute("qom-list", .object(["path": .string("/machine/peripheral")]))
        guard case .array(let devices) = found else { return false }
        return devices.contains { $0["name"]?.text == device }
    }

    /// Takes away the nodes and descriptors of a place without a device. The last of a device's life may hold its node
    /// for a moment.
    private func close(_ slot: Int) async throws {
        let node = QEMUCommandLine.node(slot: slot)
        try await withWorkDeadline(.seconds(10), "removing the disk in slot \(slot)") {
            for name in [node, "\(node)-file"] {
                while try await self.hasNode(name) {
                    do {
                        try await self.client.execute("blockdev-del", .object(["node-name": .string(name)]))
                    } catch let error as CoveyError where error.code == .failure {
                        try await Task.sleep(for: Self.pause)
                    }
                }
            }
        }
        let set = Self.firstSet + Int64(slot)
        let sets = try await client.execute("query-fdsets")
        if case .array(let known) = sets, known.contains(where: { $0["fdset-id"]?.whole == set }) {
            try await client.execute("remove-fd", .object(["fdset-id": .integer(set)]))
        }
    }

    private func hasNode(_ name: String) async throws -> Bool {
        let found = try await client.execute("query-named-block-nodes", .object(["flat": .bool(true)]))
        guard case .array(let nodes) = found else { return false }
        return nodes.contains { $0["node-name"]?.text == name }
    }
}

extension QEMUCommandLine {
    /// The name of the node that the disk in a place is.
    static func node(slot: Int) -> String { "\(plugNode)\(slot)" }
}
