internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Disks on PCI Express, which come and go while the machine runs. Their drivers are loaded when the first one is there:
/// they would cost every other machine a part of its boot.
enum PluggedDisks {
    /// The list of the initramfs's modules for them.
    static let moduleList = "/covey/plug"
    /// Where the drivers are kept once the initramfs is gone, in load order by their names.
    private static let kept = "/run/covey/plug"
    private static let devices = "/sys/bus/pci/devices"
    /// Source: Virtual I/O Device specification, 4.1.2.
    private static let virtio = "0x1af4"

    /// The disks' PCI devices in sysfs, in the order of their slots.
    static var paths: [String] {
        ((try? listFolder(devices)) ?? []).map { "\(devices)/\($0)" }.filter {
            (try? readText("\($0)/vendor"))?.trimmed == virtio
        }.sorted()
    }

    /// The drivers' modules, where the machine has places for such disks and nothing has loaded them yet.
    static func takeDrivers() -> [[UInt8]] {
        guard let found = try? listFolder(devices), !found.isEmpty, !hasDriver else { return [] }
        return MachineBoot.modules(moduleList).compactMap { try? readFile($0) }
    }

    /// Keeps the modules until they are needed.
    static func keep(_ modules: [[UInt8]]) throws(SystemError) {
        guard !modules.isEmpty else { return }
        // The first folder below this one, in which all users have something to find.
        try makeFolder(parentFolder(kept), mode: 0o755)
        try makeFolder(kept)
        for (index, module) in modules.enumerated() { try writeFileAtomically("\(kept)/\(10 + index)", module) }
    }

    private static var hasDriver: Bool { fileExists("/sys/bus/pci/drivers/virtio-pci") }

    /// Loads the drivers that were kept, once.
    static func loadDrivers() {
        guard !hasDriver else { return }
        for name in ((try? listFolder(kept)) ?? []).sorted() { MachineBoot.load("\(kept)/\(name)") }
    }

    /// Turns off the place that a disk is in, so that its host may take it out. The kernel waits a second for the power to
    /// be gone, and the agent has other things to do meanwhile. Source: Linux, drivers/pci/hotplug/pciehp_ctrl.c.
    static func turnOff(_ disk: String) {
        guard let place = place(of: disk) else { return }
        let slots = "/sys/bus/pci/slots"
        for slot in (try? listFolder(slots)) ?? []
        where (try? readText("\(slots)/\(slot)/address"))?.trimmed == place {
            startThread(named: "covey-plug") {
                attempt { () throws(SystemError) in
                    let power = try openFile("\(slots)/\(slot)/power", .writeOnly)
                    try writeAll(power.raw, Array("0".utf8))
                }
            }
        }
    }

    /// The PCI address of a disk without its function (`0000:01:00`), from its path in sysfs
    /// (`…/0000:00:01.0/0000:01:00.0/virtio3/block/vdc`); nil for a disk on another bus.
    private static func place(of disk: String) -> String? {
        guard let path = try? linkTarget("/sys/block/\(disk)") else { return nil }
        let parts = path.utf8.split(separator: UInt8(ascii: "/"))
        guard let virtio = parts.lastIndex(where: { $0.starts(with: "virtio".utf8) }), virtio > parts.startIndex else {
            return nil
        }
        let address = parts[virtio - 1]
        guard let dot = address.lastIndex(of: UInt8(ascii: ".")), address.contains(UInt8(ascii: ":")) else {
            return nil
        }
        return String(Substring(address[..<dot]))
    }
}

extension MachineDisks {
    /// Puts a disk that was plugged in where it is to be seen.
    /// Errors: ``ErrorCode/unavailable`` while the kernel does not see it, ``ErrorCode/failure``.
    static func plug(_ disk: GuestMount) throws(CoveyError) {
        if disk.content == .share { return try ShareMounts.replace(with: disk.resolved) }
        PluggedDisks.loadDrivers()
        guard self.disk(disk.serial) != nil else {
            throw CoveyError(.unavailable, "the guest does not see disk \(disk.serial) yet")
        }
        nameDevices()
        try mount(disk)
    }

    /// Lets go of a disk, which may be unplugged then. Errors: ``ErrorCode/conflict`` where it is in use, and stays.
    static func release(_ requested: GuestMount) throws(CoveyError) {
        let disk = requested.resolved
        guard let name = self.disk(disk.serial) else { return }
        let device = "/dev/\(name)"
        var isUnmounted = false
        switch disk.content {
        case .ext4:
            if mounted().contains(where: { $0.device == device && $0.path == disk.path }) {
                guard covey_unmount(disk.path, 0) == 0 else {
                    if errno == EBUSY { throw busy(disk.path, DiskUsers.find(disk.path)) }
                    throw SystemError("umount", disk.path).coveyError
                }
                isUnmounted = true
            }
        case .raw:
            let users = DiskUsers.find(device)
            guard users.isEmpty else { throw busy(disk.path, users) }
        case .share, .copy, .null, .memory: throw CoveyError(.invalid, "\(disk.path) is not a disk")
        }
        // What is mounted elsewhere, or part of another device, is held for itself alone.
        let held = open(device, O_RDONLY | O_EXCL | O_CLOEXEC)
        let isHeldElsewhere = held < 0 && errno == EBUSY
        if held >= 0 { close(held) }
        if isHeldElsewhere {
            if isUnmounted { try mount(disk) }
            throw CoveyError(
                .conflict, "the disk at \(disk.path) is in use elsewhere in the VM",
                remedy: "unmount it there (findmnt -S \(device))")
        }
        forgetNames(of: disk, name)
        PluggedDisks.turnOff(name)
    }

    private static func busy(_ path: String, _ users: [String]) -> CoveyError {
        let names = users.isEmpty ? "" : " by \(users.joined(separator: ", "))"
        return CoveyError(
            .conflict, "\(path) is in use in the VM\(names)", remedy: "stop the processes that use it, or stop the VM")
    }

    private static func forgetNames(of disk: GuestMount, _ name: String) {
        attempt { () throws(SystemError) in
            if disk.content == .raw, let target = try? linkTarget(disk.path), target == "/dev/\(name)" {
                try removeFile(disk.path)
            }
            let byID = "/dev/disk/by-id/virtio-\(disk.serial)"
            if (try? linkTarget(byID)) != nil { try removeFile(byID) }
        }
    }
}

/// Programs that have something open.
enum DiskUsers {
    /// So many are named.
    private static let most = 3

    /// The first programs with a folder, a program or a file open at a path or below it, as `sh (77)`.
    static func find(_ path: String) -> [String] {
        var found: [String] = []
        for pid in (try? listFolder("/proc")) ?? [] where pid.utf8.allSatisfy({ (48...57).contains($0) }) {
            let links =
                ["cwd", "root", "exe"] + ((try? listFolder("/proc/\(pid)/fd")) ?? []).map { "fd/\($0)" }
            let uses = links.contains { link in
                guard let target = try? linkTarget("/proc/\(pid)/\(link)") else { return false }
                return target == path || target.utf8.starts(with: "\(path)/".utf8)
            }
            guard uses else { continue }
            let name = ((try? readText("/proc/\(pid)/comm")) ?? "").trimmed
            found.append("\(name) (\(pid))")
            if found.count == most { break }
        }
        return found
    }
}
