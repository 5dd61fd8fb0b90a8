internal import CCovey
package import CoveyGuestProtocol
package import CoveyModel
package import CoveySystem
internal import Glibc
internal import Synchronization

/// What was found and done on the way from the kernel's start to the root file system.
package struct MachineBoot {
    /// When the stages were reached.
    package private(set) var timings = GuestBootTimings()
    /// What kept the root file system from being mounted.
    package private(set) var problem: CoveyError?

    /// How long disks and the channel may take to appear.
    private static let patience = Duration.seconds(10)
    private static let earlyListener = Mutex<Int32?>(nil)

    /// Prepares the machine: devices, modules, disks, root. Never fails: what goes wrong is on the console and in
    /// ``problem``.
    package static func run() -> MachineBoot {
        var boot = MachineBoot()
        boot.timings.agentStarted = .nanoseconds(covey_since_boot())
        for (type, path) in [("devtmpfs", "/dev"), ("proc", "/proc"), ("sysfs", "/sys")] {
            attempt { () throws(SystemError) in
                try makeFolder(path, mode: 0o755)
                try mountFileSystem(type, type, path)
            }
        }
        openConsole()
        if KernelArguments.own.endsByReset { attempt(showKernelErrors) }
        loadModules("/covey/modules")
        // What stands on PCI shows once that has its drivers.
        let expectsPCI = KernelArguments.own.isTemplate && !KernelArguments.own.keepsDevices
        if expectsPCI || !PluggedDisks.paths.isEmpty { loadModules(PluggedDisks.moduleList) }
        let devices = virtioDevices()
        if devices[.network] != nil { loadModules("/covey/network") }
        if devices[.vsock] != nil { loadModules("/covey/vsock") }
        var pluggedDevices: Int?
        if KernelArguments.own.isTemplate {
            do throws(SystemError) {
                if KernelArguments.own.keepsDevices {
                    try TemplateBoot.awaitRestoreKeepingDevices()
                } else {
                    pluggedDevices = try TemplateBoot.awaitRestore()
                }
            } catch {
                agentLog("\(error)")
                boot.problem = CoveyError(
                    .failure, "the guest could not leave its boot template: \(error)", remedy: "start it with --cold")
                return boot
            }
            boot.timings.agentStarted = .nanoseconds(covey_since_boot())
        }
        boot.timings.modulesLoaded = .nanoseconds(covey_since_boot())
        do throws(SystemError) {
            try mountRoot("covey-root")
            // Only now, because their slots take 120 ms to power up. A mount reports a disk that is missing.
            if let pluggedDevices {
                attempt { () throws(SystemError) in try TemplateBoot.bindPluggedDevices(pluggedDevices) }
            }
            MachineDisks.nameDevices()
            boot.timings.rootMounted = .nanoseconds(covey_since_boot())
        } catch {
            agentLog("\(error)")
            boot.problem = CoveyError(
                error.isErrno(ENODEV) ? .notFound : .failure, "the guest could not mount its root disk: \(error)",
                remedy: "check the VM's console (covey logs --console)")
        }
        return boot
    }

    /// Prepares a member that joins a running kernel, once `isolate` has given it namespaces.
    static func join(root serial: String, _ isolate: () throws(SystemError) -> Void) -> MachineBoot {
        var boot = MachineBoot()
        do throws(SystemError) {
            try isolate()
            try mountRoot(serial)
        } catch {
            boot.problem = CoveyError(.failure, "the guest could not join its shared kernel: \(error)")
        }
        return boot
    }

    /// The device of a virtio-serial port; nil while there is none.
    static func port(named wanted: String) -> String? {
        for port in (try? listFolder("/sys/class/virtio-ports")) ?? [] {
            let name = try? readText("/sys/class/virtio-ports/\(port)/name")
            if name?.trimmed == wanted && fileExists("/dev/\(port)") { return "/dev/\(port)" }
        }
        return nil
    }

    /// The channel to the host: the virtio-serial port named `covey.0`; where there is none, but a vsock device, a socket
    /// that listens on ``HybridVsock/agentPort``.
    package static func openChannel() throws(SystemError) -> FileDescriptor {
        if let listener = earlyListener.withLock({ $0.take() }) { return FileDescriptor(owning: listener) }
        let vsock = "vsock"
        let path = try awaitThing("virtio-serial port covey.0 or vsock device") {
            if let port = port(named: "covey.0") { return port }
            return virtioDevice(.vsock) == nil ? nil : vsock
        }
        if path == vsock {
            let port = HybridVsock.agentPort
            return FileDescriptor(owning: try check("listen", "vsock port \(port)") { covey_listen_vsock(port) })
        }
        return try openFile(path, [.readWrite, .nonBlocking])
    }

    /// Opens the vsock listener ahead of ``openChannel()``.
    static func listenEarly() throws(SystemError) {
        let listener = try check("listen", "vsock") { covey_listen_vsock(HybridVsock.agentPort) }
        earlyListener.withLock { $0 = listener }
    }

    /// Undoes the `loglevel=3` that the kernel has booted with.
    private static func showKernelErrors() throws(SystemError) {
        let path = "/proc/sys/kernel/printk"
        guard try readFile(path).first == UInt8(ascii: "3") else { return }
        let file = try openFile(path, .writeOnly)
        try writeAll(file.raw, Array("4".utf8))
    }

    /// Connects the standard streams to the console.
    static func openConsole() {
        let console = open("/dev/console", O_RDWR | O_NOCTTY)
        guard console >= 0 else { return }
        for descriptor in Int32(0)...2 where descriptor != console { dup2(console, descriptor) }
        if console > 2 { close(console) }
    }

    /// Kinds of devices, by their numbers. Source: Virtual I/O Device specification, 5.
    enum Device: String {
        case network = "0x0001", disk = "0x0002", balloon = "0x0005", vsock = "0x0013", share = "0x001a"
    }

    /// The kernel's name of the first device of a kind; nil where the host gave none.
    static func virtioDevice(_ kind: Device) -> String? { virtioDevices()[kind] }

    /// The first device of each kind, by one look at all: it is a part of every boot.
    private static func virtioDevices() -> [Device: String] {
        let bus = "/sys/bus/virtio/devices"
        var devices: [Device: String] = [:]
        for name in (try? listFolder(bus)) ?? [] {
            let number = (try? readText("\(bus)/\(name)/device"))?.trimmed ?? ""
            if let kind = Device(rawValue: number), devices[kind] == nil { devices[kind] = name }
        }
        return devices
    }

    /// The files that a list names, a line each.
    static func modules(_ path: String) -> [String] {
        ((try? readText(path)) ?? "").utf8.split(separator: UInt8(ascii: "\n"))
            .map { Substring($0).trimmed }.filter { !$0.isEmpty }
    }

    private static func loadModules(_ path: String) {
        for name in modules(path) { load(name) }
    }

    /// Loads a module that is not there yet.
    static func load(_ name: String) {
        attempt { () throws(SystemError) in
            let file = try openFile(name.utf8.first == UInt8(ascii: "/") ? name : "/" + name, .readOnly)
            if covey_load_module(file.raw) != 0 && errno != EEXIST { throw SystemError("finit_module", name) }
        }
    }

    private static func mountRoot(_ serial: String) throws(SystemError) {
        let root = try awaitDisk(serial)
        let readOnly = KernelArguments.own.isRootReadOnly
        try makeFolder("/newroot", mode: 0o755)
        try MachineDisks.mountExt4(root, at: "/newroot", readOnly: readOnly)
        if !readOnly {
            attempt { () throws(SystemError) in try FileSystemGrowth.run(disk: root, mountedAt: "/newroot") }
        }
        let drivers = PluggedDisks.takeDrivers()
        attempt { () throws(SystemError) in try removeTree("/covey") }
        for folder in ["dev", "proc", "sys", "run", "tmp"] {
            if !fileExists("/newroot/\(folder)") {
                attempt { () throws(SystemError) in try makeFolder("/newroot/\(folder)", mode: 0o755) }
            }
        }
        for folder in ["dev", "proc", "sys"] {
            attempt { () throws(SystemError) in
                try mountFileSystem("/\(folder)", nil, "/newroot/\(folder)", COVEY_MOUNT_MOVE)
            }
        }
        try check("chdir", "/newroot") { chdir("/newroot") }
        try mountFileSystem(".", nil, "/", COVEY_MOUNT_MOVE)
        try check("chroot") { chroot(".") }
        try check("chdir", "/") { chdir("/") }
        let quiet = COVEY_MOUNT_NO_SUID | COVEY_MOUNT_NO_DEV
        attempt { () throws(SystemError) in try mountFileSystem("tmpfs", "tmpfs", "/run", quiet, "mode=755") }
        attempt { () throws(SystemError) in
            try makeFolder("/dev/pts", mode: 0o755)
            try mountFileSystem(
                "devpts", "devpts", "/dev/pts", COVEY_MOUNT_NO_SUID | COVEY_MOUNT_NO_EXEC,
                "gid=5,mode=620,ptmxmode=666")
        }
        attempt { () throws(SystemError) in try PluggedDisks.keep(drivers) }
        attempt { () throws(SystemError) in try mountTools() }
        StandardDevices.create()
    }

    static func mountTools() throws(SystemError) {
        let disk = try awaitDisk("covey-tools")
        let tools = "/run/covey/tools"
        try makeFolder(tools, mode: 0o755)
        try mountFileSystem(disk, "ext4", tools, COVEY_MOUNT_READ_ONLY | COVEY_MOUNT_NO_DEV | COVEY_MOUNT_NO_SUID)
        useToolsModprobe()
        let release = kernelRelease
        let tree =
            fileExists("\(tools)/modules/\(release)") ? "\(tools)/modules/\(release)" : "\(tools)/modules"
        guard fileExists(tree) else { return }
        let seen = "/lib/modules/\(release)"
        try makeFolder(seen, mode: 0o755)
        try mountFileSystem(tree, nil, seen, COVEY_MOUNT_BIND)
    }

    /// Lets the kernel load what is asked of it (a file system, a kind of link) also where the image has no modprobe.
    private static func useToolsModprobe() {
        guard !fileExists("/sbin/modprobe"), !fileExists("/usr/sbin/modprobe"), fileExists("\(toolPrograms)/modprobe"),
            !ModuleLoader.isApart
        else { return }
        attempt { () throws(SystemError) in
            let setting = try openFile("/proc/sys/kernel/modprobe", .writeOnly)
            try writeAll(setting.raw, Array("\(toolPrograms)/modprobe\n".utf8))
        }
    }

    /// What `uname -r` prints.
    package static var kernelRelease: String { ((try? readText("/proc/sys/kernel/osrelease")) ?? "").trimmed }

    /// The kernel's random name of this boot.
    package static var bootID: String { ((try? readText("/proc/sys/kernel/random/boot_id")) ?? "").trimmed }

    static func awaitDisk(_ serial: String) throws(SystemError) -> String {
        try awaitThing("disk with serial \(serial)") {
            for disk in (try? listFolder("/sys/block")) ?? [] {
                if MachineDisks.serial(of: disk) == serial && fileExists("/dev/\(disk)") { return "/dev/\(disk)" }
            }
            return nil
        }
    }

    /// Looks until something is there. Errors: `ENODEV` when it has not come in time.
    static func awaitThing(_ what: String, _ look: () -> String?) throws(SystemError) -> String {
        var watch = StallWatch(limit: patience)
        var pause: UInt32 = 500
        while true {
            if let found = look() { return found }
            guard !watch.hasExpired() else { throw SystemError("find", what, errno: ENODEV) }
            // The machine boots here: its one thread has nothing else to do.
            usleep(pause)
            pause = min(pause * 2, 20_000)
        }
    }
}

/// Mounts a file system. `type` nil moves, binds or remounts.
func mountFileSystem(
    _ source: String, _ type: String?, _ target: String, _ flags: UInt = 0, _ data: String? = nil
) throws(SystemError) {
    if covey_mount(source, target, type, flags, data) != 0 { throw SystemError("mount", "\(source) on \(target)") }
}

/// Does something whose failure the machine can live with; it is on the console then.
func attempt(_ body: () throws(SystemError) -> Void) {
    do throws(SystemError) { try body() } catch { agentLog("\(error)") }
}

extension StringProtocol {
    /// Without spaces, tabs and newlines around.
    var trimmed: String {
        // By bytes: what is a character takes tables that a machine's boot is not to wait for.
        func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0D).contains(byte) }
        let bytes = utf8
        guard let first = bytes.firstIndex(where: { !isSpace($0) }) else { return "" }
        var end = bytes.endIndex
        while case let before = bytes.index(end, offsetBy: -1), isSpace(bytes[before]) { end = before }
        return String(self[first..<end])
    }
}
