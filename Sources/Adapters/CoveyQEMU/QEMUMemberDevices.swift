package import CoveyModel
internal import CoveySystem
package import CoveyVMM

extension QEMUDriver: KernelSharingVMMDriver {
    package func share(_ handle: MachineHandle) async throws -> any SharedVMM { try await connect(handle) }

    package func memoryLimit(for used: ByteCount, of guest: GuestSize) -> ByteCount {
        Self.memoryLimit(for: used, of: guest)
    }
}

extension QEMUMachine: SharedVMM {
    package var devices: any MemberDevices { QEMUMemberDevices(machine: self) }
}

/// Members' devices sit on PCI bridges in the hot-plug ports. The guest never enables a bridge's slots, so QEMU removes
/// their devices at once. Source: QEMU, hw/pci/shpc.c (`shpc_device_unplug_request_cb`).
struct QEMUMemberDevices: MemberDevices {
    /// Begins the name of the empty node that replaces a closed disk.
    static let closedNode = "closed-"
    /// Above those of hot-plugged disks, copies and replication, with room for each disk's layers.
    private static let firstMemberSet: Int64 = 1_000_000
    private static let setsPerDisk: Int64 = 100
    private static let channels = "channels"

    let machine: QEMUMachine
    private var client: QMPClient { machine.client }

    func addBridge(slot: Int) async throws {
        guard try await !machine.hasDevice(Self.bridge(slot)) else { return }
        try await client.execute(
            "device_add",
            .fields(["driver": "pcie-pci-bridge", "id": Self.bridge(slot), "bus": QEMUCommandLine.port(slot)]))
    }

    func removeBridge(slot: Int) async throws {
        try await machine.awaitRelease(of: Self.bridge(slot), "the bridge in slot \(slot)")
    }

    func add(_ device: MemberDevice, at place: BridgePlace) async throws {
        let name = Self.name(place)
        let options: JSONValue
        // The bridge has no I/O window, which transitional devices would need.
        switch device {
        case .disk(let disk, _):
            try await addNodes(of: disk, at: place)
            let top = disk.hasBarrier ? try await addBarrier(over: disk, at: place) : name
            options = .fields([
                "driver": "virtio-blk-pci-non-transitional", "drive": top, "serial": disk.serial, "num-queues": 1,
            ])
        case .interface(let interface):
            try await pass(as: name) { try Tap.open(interface.tap) }
            try await client.execute("netdev_add", .fields(["type": "tap", "id": name, "fd": name, "vhost": false]))
            options = .fields([
                "driver": "virtio-net-pci-non-transitional", "netdev": name, "mac": "\(interface.mac)",
                "host_mtu": interface.mtu, "romfile": "",
            ])
        case .share(let share):
            try await pass(as: name) { try connectUnix(share.socket) }
            try await addSocket(name, listens: false)
            options = .fields(["driver": "vhost-user-fs-pci", "chardev": name, "tag": share.tag])
        case .channels:
            // Port 0 is reserved, and one is the keeper's.
            options = .fields([
                "driver": "virtio-serial-pci-non-transitional", "id": Self.channels,
                "max_ports": LaunchPlan.mostMembers + 2,
            ])
        }
        let position = JSONValue.fields([
            "id": QEMUCommandLine.device(name), "bus": Self.bridge(place.slot), "addr": String(place.number, radix: 16),
        ])
        try await client.execute("device_add", .object(position.members.merging(options.members) { $1 }))
        if case .disk(_, let limit?) = device { try await machine.limits.limitDevice(of: name, to: limit) }
    }

    func remove(at place: BridgePlace) async throws {
        let name = Self.name(place)
        try await removeDevice(QEMUCommandLine.device(name))
        try await removeNodes(name)
        try await client.removeDescriptorSets(in: Self.sets(place))
        try await unlessRefused("netdev_del", .fields(["id": name]))
        try await removeSocket(name)
    }

    func addChannel(named name: String, socket: String) async throws {
        try await pass(as: name) { try listenUnix(socket, backlog: 8) }
        try await addSocket(name, listens: true)
        try await client.execute(
            "device_add",
            .fields([
                "driver": "virtserialport", "id": name, "bus": "\(Self.channels).0", "chardev": name, "name": name,
            ]))
    }

    func removeChannel(named name: String) async throws {
        try await removeDevice(name)
        try await removeSocket(name)
    }

    func makeWritable(_ disk: DiskPlan) async throws {
        for present in try await client.disks([disk.serial]) where !present.isWritable {
            try await WriteBarrier(disk: present.node).remove(from: machine, path: disk.path)
        }
    }

    func lowerLimit(ofDisk serial: String, to limit: TrafficLimit) async throws {
        for disk in try await client.disks([serial]) { try await machine.limits.lower(to: limit, on: disk.node) }
    }

    func closeOwnDisk(serial: String) async throws {
        if let disk = try await client.disks().first(where: { $0.serial == serial }) {
            let empty = Self.closedNode + disk.node
            try await unlessRefused(
                "blockdev-add", .fields(["driver": "null-co", "node-name": empty, "read-zeroes": true]))
            try await client.execute(
                "qom-set", .fields(["path": QEMUCommandLine.backend(disk.node), "property": "drive", "value": empty]))
        }
        for device in try await client.list("query-block") {
            guard let node = device["inserted"]?["node-name"]?.text, node.hasPrefix(Self.closedNode) else { continue }
            try await removeNodes(String(node.dropFirst(Self.closedNode.count)))
        }
    }

    func closeOwnInterface(_ index: Int) async throws {
        try await unlessRefused("netdev_del", .fields(["id": "net\(index)"]))
    }

    private static func bridge(_ slot: Int) -> String { "bridge\(slot)" }

    private static func name(_ place: BridgePlace) -> String {
        "\(QEMUCommandLine.plugNode)\(place.slot)x\(place.number)"
    }

    private static func sets(_ place: BridgePlace) -> Range<Int64> {
        let first = firstMemberSet + Int64(place.slot * 32 + place.number) * setsPerDisk
        return first..<first + setsPerDisk
    }

    /// Adds a disk's layers from the lowest up.
    private func addNodes(of disk: DiskPlan, at place: BridgePlace) async throws {
        var layers = [disk] + disk.between.map { DiskPlan(path: $0, format: .qcow2, readOnly: true, serial: "") }
        if let path = disk.backing { layers.append(DiskPlan(path: path, format: .raw, readOnly: true, serial: "")) }
        var below: String?
        for (depth, layer) in layers.enumerated().reversed() {
            let node = Self.name(place) + (depth == 0 ? "" : "-layer\(depth - 1)")
            let set = Self.sets(place).lowerBound + Int64(depth)
            let file = try await machine.pool.run {
                SharedDescriptor(try VMMFiles.open(layer.path, "disk", layer.readOnly ? .readOnly : .readWrite))
            }
            try await client.execute("add-fd", .fields(["fdset-id": set]), passing: file)
            for options in QEMUMachine.nodes(layer, node, set) {
                // A null keeps QEMU from opening the backing file that the header names.
                let isOverlay = options["driver"] == "qcow2"
                try await client.execute("blockdev-add", isOverlay ? options.with(["backing": below]) : options)
            }
            below = node
        }
    }

    /// Returns the node for the device.
    private func addBarrier(over disk: DiskPlan, at place: BridgePlace) async throws -> String {
        let barrier = WriteBarrier(disk: Self.name(place))
        let set = Self.sets(place).upperBound - 1
        let file = try await machine.pool.run { SharedDescriptor(try WriteBarrier.makeFile(over: disk.path)) }
        try await client.execute("add-fd", .fields(["fdset-id": set]), passing: file)
        for options in barrier.nodes(inSet: set) {
            try await client.execute("blockdev-add", .object(options.mapValues(JSONValue.string)))
        }
        return barrier.node
    }

    /// Removes a disk's nodes and descriptors. A node is refused until those above it, and its device, are gone.
    private func removeNodes(_ disk: String) async throws {
        try await withWorkDeadline(.seconds(30), "closing a disk") {
            var left = try await nodes(of: disk)
            while !left.isEmpty {
                for node in left {
                    if let set = node["file"]?.text.flatMap({ Int64($0.trimmingPrefix("/dev/fdset/")) }) {
                        try await unlessRefused("remove-fd", .fields(["fdset-id": set]))
                    }
                    try await unlessRefused("blockdev-del", .fields(["node-name": node["node-name"]]))
                }
                let before = left.count
                left = try await nodes(of: disk)
                // No event says that a device has let go of its node.
                if left.count == before { try await Task.sleep(for: .milliseconds(20)) }
            }
        }
    }

    private func nodes(of disk: String) async throws -> [JSONValue] {
        try await client.list("query-named-block-nodes", .fields(["flat": true])).filter {
            $0["node-name"]?.text?.prefix { $0 != "-" } == disk[...]
        }
    }

    private func removeDevice(_ id: String) async throws {
        guard try await machine.hasDevice(id) else { return }
        try await machine.askToLetGo(id)
        try await machine.awaitRelease(of: id, "device \(id)")
    }

    private func pass(as name: String, _ open: @escaping @Sendable () throws -> FileDescriptor) async throws {
        let descriptor = try await machine.pool.run { SharedDescriptor(try open()) }
        try await client.execute("getfd", .fields(["fdname": name]), passing: descriptor)
    }

    private func addSocket(_ name: String, listens: Bool) async throws {
        var socket = JSONValue.fields([
            "addr": JSONValue.fields(["type": "fd", "data": ["str": name]]), "server": listens,
        ])
        if listens { socket = socket.with(["wait": false]) }
        try await client.execute(
            "chardev-add", .fields(["id": name, "backend": JSONValue.fields(["type": "socket", "data": socket])]))
    }

    /// QEMU refuses until the device that used it has been finalized.
    private func removeSocket(_ name: String) async throws {
        try await unlessRefused("closefd", .fields(["fdname": name]))
        try await withWorkDeadline(.seconds(30), "closing a socket") {
            try await client.wait { () async throws -> Void? in
                try await unlessRefused("chardev-remove", .fields(["id": name]))
                return try await client.list("query-chardev").contains { $0["label"]?.text == name } ? nil : ()
            }
        }
    }

    private func unlessRefused(_ command: String, _ arguments: JSONValue) async throws {
        do { try await client.execute(command, arguments) } catch let error as CoveyError where error.code == .failure {
        }
    }
}
