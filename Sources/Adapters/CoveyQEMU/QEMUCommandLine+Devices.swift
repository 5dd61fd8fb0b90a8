internal import CoveyModel
internal import CoveyVMM

extension QEMUCommandLine {
    /// The beginning of the names of the nodes that the guest's disks are; the disk's number in the plan follows.
    static let diskNode = "disk"

    /// The beginning of the names of the nodes that plugged disks are; the place's number follows.
    static let plugNode = "plug"

    /// The name of the node that a disk of the plan is.
    static func node(_ disk: DiskPlan, at index: Int) -> String {
        disk.slot.map { node(slot: $0) } ?? "\(diskNode)\(index)"
    }

    /// The name of the device that a node is in the guest, for commands.
    static func device(_ node: String) -> String { "\(node)-device" }

    /// What uses a node, for commands: on PCI that is a part of the device.
    static func backend(_ node: String) -> String {
        node.hasPrefix(plugNode) ? "/machine/peripheral/\(device(node))/virtio-backend" : device(node)
    }

    /// The name of the group that holds a node's limit, where the plan has one.
    static func limitGroup(_ node: String) -> String { "\(node)-limit" }

    /// The port that is a place to plug a disk into.
    static func port(_ slot: Int) -> String { "port\(slot)" }

    /// The places that disks are plugged into, before any disk that is in one; their numbers are those that the guest
    /// knows them by.
    var ports: [String] {
        (0..<plan.slots + plan.shareSlots).flatMap { slot in
            ["-device", "pcie-root-port,id=\(Self.port(slot)),bus=pcie.0,chassis=\(slot + 1),slot=\(slot + 1)"]
        }
    }

    /// The disks, with a throttle before each that may be written to where the plan has a limit.
    var disks: [String] {
        zip(plan.disks, numbers.disks).enumerated().flatMap { index, pair in
            let (disk, number) = pair
            let name = Self.node(disk, at: index)
            let limit = disk.readOnly ? nil : plan.diskLimit.flatMap(Self.throttle)
            var arguments: [String] = []
            if let backing = number.backing { arguments += file(backing, name: "\(name)-base", readOnly: true) }
            arguments += file(number.file, name: "\(name)-file", readOnly: disk.readOnly, isDevice: disk.isDevice)
            if number.backing != nil {
                arguments += node("driver=raw,node-name=\(name)-below,file=\(name)-base", readOnly: true)
            }
            var below = number.backing.map { _ in "\(name)-below" }
            // From the lowest one up: what a node stands on has to be there.
            for (layer, number) in number.between.enumerated().reversed() {
                let made = "\(name)-layer\(layer)"
                arguments += file(number, name: "\(made)-file", readOnly: true)
                arguments += node(
                    "driver=qcow2,node-name=\(made),file=\(made)-file" + (below.map { ",backing=\($0)" } ?? ""),
                    readOnly: true)
                below = made
            }
            let backing = below.map { ",backing=\($0)" } ?? ""
            let image = limit == nil ? name : "\(name)-image"
            arguments += node(
                "driver=\(disk.format.rawValue),node-name=\(image),file=\(name)-file\(backing),discard=unmap",
                readOnly: disk.readOnly)
            if let limit {
                arguments += [
                    "-object", #"{"qom-type":"throttle-group","id":"\#(Self.limitGroup(name))","limits":{\#(limit)}}"#,
                ]
                arguments += node(
                    "driver=throttle,node-name=\(name),throttle-group=\(Self.limitGroup(name)),file=\(image),discard=unmap",
                    readOnly: false)
            }
            let kind = disk.slot.map { "virtio-blk-pci,bus=\(Self.port($0))" } ?? "virtio-blk-device"
            return arguments + [
                "-device", "\(kind),id=\(Self.device(name)),drive=\(name),serial=\(escaped(disk.serial))",
            ]
        }
    }

    /// A limit as the members of QEMU's `ThrottleLimits`; nil where it bounds nothing. Without a burst, a tenth of a
    /// second's worth passes at once; one of less than a second's worth cannot be told to QEMU and counts as none.
    /// Source: QEMU, qapi/block-core.json, util/throttle.c.
    static func throttle(_ limit: TrafficLimit) -> String? {
        var members: [(String, Int64)] = []
        if let bytes = limit.bytesPerSecond, bytes > 0 {
            members.append(("bps-total", min(bytes, mostPerSecond)))
            if let burst = limit.burstBytes, burst >= bytes {
                members.append(("bps-total-max", min(burst, mostPerSecond)))
            }
        }
        if let operations = limit.operationsPerSecond, operations > 0 {
            members.append(("iops-total", min(operations, mostPerSecond)))
        }
        return members.isEmpty ? nil : members.map { "\"\($0)\":\($1)" }.joined(separator: ",")
    }

    /// A limit as all members of QEMU's `ThrottleLimits` that we use, for a disk that is in use; 0 is without bound.
    static func throttleMembers(_ limit: TrafficLimit) -> [(String, JSONValue)] {
        let bytes = min(max(limit.bytesPerSecond ?? 0, 0), mostPerSecond)
        let burst = min(limit.burstBytes ?? 0, mostPerSecond)
        let operations = min(max(limit.operationsPerSecond ?? 0, 0), mostPerSecond)
        return [
            ("bps-total", .integer(bytes)),
            ("bps-total-max", .integer(bytes > 0 && burst >= bytes ? burst : 0)),
            ("iops-total", .integer(operations)),
        ]
    }

    /// QEMU's `THROTTLE_VALUE_MAX`.
    private static let mostPerSecond: Int64 = 1_000_000_000_000_000

    /// A file as a node. The host's page cache is used, and what the guest flushes is flushed to the disk.
    private func file(_ number: Int32, name: String, readOnly: Bool, isDevice: Bool = false) -> [String] {
        ["-add-fd", "fd=\(number),set=\(number)"]
            + node(
                "driver=\(isDevice ? "host_device" : "file"),node-name=\(name),filename=/dev/fdset/\(number),aio=threads,discard=unmap",
                readOnly: readOnly)
    }

    private func node(_ options: String, readOnly: Bool) -> [String] {
        ["-blockdev", "\(options),cache.direct=off,cache.no-flush=off,read-only=\(readOnly ? "on" : "off")"]
    }

    /// The shared folders, after everything else: no device changes its place for them.
    var shares: [String] {
        zip(plan.shares, numbers.shares).enumerated().flatMap { index, pair in
            let device = ["-device", "vhost-user-fs-device,chardev=share\(index),tag=\(escaped(pair.0.tag))"]
            return ["-chardev", "socket,id=share\(index),fd=\(pair.1)"] + (index < plan.shareSlots ? [] : device)
        }
    }

    /// The arguments of `device_add` for the shares that have slots.
    var pluggedShares: [JSONValue] {
        plan.shares.prefix(plan.shareSlots).enumerated().map { index, share in
            .object([
                "driver": .string("vhost-user-fs-pci"), "bus": .string(Self.port(plan.slots + index)),
                "chardev": .string("share\(index)"), "tag": .string(share.tag),
            ])
        }
    }

    /// The virtio-mmio places that a plan cannot do without: the channel and the source of entropy are two.
    static func neededDevices(_ plan: LaunchPlan) -> Int {
        plan.disks.count { $0.slot == nil } + plan.interfaces.count + plan.shares.count + 2
    }

    /// What the guest gives back memory by, where a place is left: QEMU punches holes into the memory's file. Nothing ever
    /// takes memory by it that the guest uses.
    var balloon: [String] {
        guard plan.givesMemoryBack, Self.neededDevices(plan) < QEMUDriver.mostDevices else { return [] }
        return ["-device", "virtio-balloon-device,id=balloon0,free-page-reporting=on,deflate-on-oom=on"]
    }

    /// The network interfaces, after the disks: these keep their places. The guest's driver learns the length of
    /// packets from the device.
    var interfaces: [String] {
        zip(plan.interfaces, numbers.interfaces).enumerated().flatMap { index, pair in
            let (interface, number) = pair
            return [
                "-netdev",
                interface == .unplugged
                    ? "hubport,id=net\(index),hubid=\(index)" : "tap,id=net\(index),fd=\(number),vhost=off",
                "-device",
                "virtio-net-device,netdev=net\(index),mac=\(interface.mac),host_mtu=\(interface.mtu)",
            ]
        }
    }
}
