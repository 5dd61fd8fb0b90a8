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

    /// The port that is a place to plug a disk into.
    static func port(_ slot: Int) -> String { "port\(slot)" }

    /// The places that disks are plugged into, before any disk that is in one; their numbers are those that the guest
    /// knows them by.
    var ports: [String] {
        (0..<plan.slots + plan.shareSlots).flatMap { slot in
            ["-device", "pcie-root-port,id=\(Self.port(slot)),bus=pcie.0,chassis=\(slot + 1),slot=\(slot + 1)"]
        }
    }

    /// The disks. ``DiskFlush`` repeats the options of the writable nodes, and relies on the nodes' names.
    var disks: [String] {
        zip(plan.disks, numbers.disks).enumerated().flatMap { index, pair in
            let (disk, number) = pair
            let name = Self.node(disk, at: index)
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
            arguments += node(
                "driver=\(disk.format.rawValue),node-name=\(name),file=\(name)-file\(backing),discard=unmap",
                readOnly: disk.readOnly)
            var top = name
            if let set = number.barrier {
                let barrier = WriteBarrier(disk: name)
                arguments += ["-add-fd", "fd=\(set),set=\(set)"]
                for options in barrier.nodes(inSet: Int64(set)) {
                    arguments += ["-blockdev", options.map { "\($0)=\($1)" }.sorted().joined(separator: ",")]
                }
                top = barrier.node
            }
            let kind = disk.slot.map { "virtio-blk-pci,bus=\(Self.port($0))" } ?? "virtio-blk-device"
            return arguments + [
                "-device",
                "\(kind),id=\(Self.device(name)),drive=\(top),serial=\(escaped(disk.serial))" + tuning(of: disk),
            ]
        }
    }

    /// Under emulation a virtio-mmio device has no eventfd, which the thread needs.
    private var hasIOThread: Bool { plan.tuning.ioThread && plan.accelerator == .kvm }

    /// The I/O thread has workers of its own, besides the main loop's 64. QEMU aborts if it cannot create one.
    static let ioThreadPool: Int = 16

    var ioThread: [String] { hasIOThread ? ["-object", "iothread,id=io0,thread-pool-max=\(Self.ioThreadPool)"] : [] }

    /// A disk in a slot must be the same device as one that is plugged in later, and has a queue for each vCPU anyway.
    private func tuning(of disk: DiskPlan) -> String {
        guard disk.slot == nil else { return "" }
        return (hasIOThread ? ",iothread=io0" : "") + (plan.tuning.multiQueue ? ",num-queues=\(plan.cpus)" : "")
    }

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
            // Eight functions each of the device numbers from 0x10, which follow the ports'.
            let onPCI = "vhost-user-fs-pci,bus=pcie.0,multifunction=on,addr=1\(index / 8).\(index % 8)"
            let kind = Self.hasSharesOnPCI(plan) ? onPCI : "vhost-user-fs-device"
            let device = ["-device", "\(kind),chardev=share\(index),tag=\(escaped(pair.0.tag))"]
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
        plan.disks.count { $0.slot == nil } + plan.interfaces.count + (hasSharesOnPCI(plan) ? 0 : plan.shares.count) + 2
    }

    /// More shares than a boot template takes would use up the virtio-mmio places.
    private static func hasSharesOnPCI(_ plan: LaunchPlan) -> Bool { plan.slots > 0 && plan.shares.count > plan.slots }

    /// What the guest gives back memory by, where a place is left: QEMU punches holes into the memory's file. Nothing ever
    /// takes memory by it that the guest uses.
    var balloon: [String] {
        guard plan.givesMemoryBack, Self.neededDevices(plan) < QEMUDriver.mostDevices else { return [] }
        return ["-device", "virtio-balloon-device,id=balloon0,free-page-reporting=on,deflate-on-oom=on"]
    }

    /// The network interfaces, after the disks: these keep their places. The guest's driver learns the length of
    /// packets from the device.
    var interfaces: [String] {
        plan.interfaces.enumerated().flatMap { index, interface in
            [
                "-netdev", backend(of: interface, at: index), "-device",
                "virtio-net-device,netdev=net\(index),mac=\(interface.mac),host_mtu=\(interface.mtu)"
                    + (plan.isMultiQueue ? ",mq=on" : ""),
            ]
        }
    }

    /// A hub's port has one queue, and saved state must have as many as the VMM that loads it.
    private func backend(of interface: InterfacePlan, at index: Int) -> String {
        if interface == .unplugged, !plan.isMultiQueue { return "hubport,id=net\(index),hubid=\(index)" }
        func option(_ name: String, _ descriptors: [Int32]) -> String {
            "\(name)\(plan.isMultiQueue ? "s" : "")=" + descriptors.map { "\($0)" }.joined(separator: ":")
        }
        let vhosts = numbers.vhosts[index]
        let vhost = vhosts.isEmpty ? "vhost=off" : "vhost=on,\(option("vhostfd", vhosts))"
        return "tap,id=net\(index),\(option("fd", numbers.interfaces[index])),\(vhost)"
    }
}
