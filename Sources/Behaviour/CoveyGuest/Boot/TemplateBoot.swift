internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// The guest's part of ``BootTemplateProtocol``.
enum TemplateBoot {
    /// Releasing a device here, rather than at its own driver, makes the next probe reset it and read all of it again.
    private static let transport = "/sys/bus/platform/drivers/virtio-mmio"
    private static let bus = "/sys/bus/virtio"
    private static let restored = Mutex<KernelArguments?>(nil)

    /// The kernel's arguments, with this VM's disks instead of the template's.
    static var arguments: KernelArguments { restored.withLock { $0 } ?? .own }

    /// Returns in a VM that was restored from the template, once it has its own entropy, clock, disks and interfaces.
    /// The result is for ``bindPluggedDevices(_:)``.
    static func awaitRestore() throws(SystemError) -> Int {
        let (devices, balloons) = (try transports(of: [.disk, .network]), try transports(of: [.balloon]))
        guard !devices.isEmpty else { throw SystemError("find", "virtio-mmio disks", errno: ENODEV) }
        for device in devices + balloons { try write(device, to: "\(transport)/unbind") }
        // Disks are named in the order of their probes, and hot-plugged ones appear at any time.
        try write("0", to: "\(bus)/drivers_autoprobe")
        let resume = try awaitResume()
        // The VMM would log an error for each page range that is reported in a shared template.
        for device in devices + (resume.sharesMemory ? [] : balloons) {
            try write(device, to: "\(transport)/bind")
            _ = probe(below: "\(transport)/\(device)")
        }
        return resume.pluggedDevices
    }

    /// Like ``awaitRestore()``, where a device cannot be reset: the host replaces the empty disks below their driver.
    static func awaitRestoreKeepingDevices() throws(SystemError) {
        var own = KernelArguments.own
        let names = try listFolder("/sys/block").filter { own.serial(of: $0) != nil }
        clearFreedPages()
        own.disks = try awaitResume().disks
        restored.withLock { [own] in $0 = own }
        // From here on the host's connection waits for the agent, instead of being refused and repeated.
        try MachineBoot.listenEarly()
        for (index, name) in names.enumerated() {
            let disk = try openFile("/dev/\(name)", .readOnly)
            _ = try MachineBoot.awaitThing("the size of \(name)") {
                var size: UInt64 = 0
                return covey_block_size(disk.raw, &size) == 0 && size > 0 ? name : nil
            }
            // The root and tools disks have no partitions.
            if index >= 2 { _ = covey_scan_partitions(disk.raw) }
        }
    }

    /// The boot has freed pages that still hold data, which the template and each fork would keep. The kernel hands those
    /// out first, and clears them for that.
    private static func clearFreedPages() {
        let size = min(64 << 20, sysconf(Int32(_SC_AVPHYS_PAGES)) * 4096 * 3 / 4)
        guard let memory = mmap(nil, size, PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), memory != MAP_FAILED else {
            return
        }
        madvise(memory, size, MADV_NOHUGEPAGE)
        mlock(memory, size)
        munmap(memory, size)
    }

    /// Waits for the host's line, and takes its entropy and time.
    private static func awaitResume() throws(SystemError) -> BootTemplateProtocol.Resume {
        guard let resume = BootTemplateProtocol.Resume(line: try readLine()) else {
            throw SystemError("read", "the host's seed", errno: EPROTO)
        }
        // Each call takes 64 bytes.
        for start in stride(from: 0, to: resume.seed.count, by: 64) {
            let part = Array(resume.seed[start...])
            try check("reseed") { covey_reseed(part, part.count) }
        }
        try check("clock_settime") { covey_set_clock(resume.clock.milliseconds) }
        return resume
    }

    /// Binds the PCI devices in the order of their slots, so that disks get the same names as at a boot.
    static func bindPluggedDevices(_ count: Int) throws(SystemError) {
        defer { attempt { () throws(SystemError) in try write("1", to: "\(bus)/drivers_autoprobe") } }
        var found: [String] = []
        for index in 0..<count {
            _ = try MachineBoot.awaitThing("\(count) devices on PCI") {
                if found.count < count { found = PluggedDisks.paths }
                return found.count < count ? nil : probe(below: found[index])
            }
        }
    }

    /// Gives a transport's virtio device its driver. Returns the device's name, or nil if it has none yet.
    private static func probe(below path: String) -> String? {
        guard let device = (try? listFolder(path))?.first(where: { $0.utf8.starts(with: "virtio".utf8) }) else {
            return nil
        }
        try? write(device, to: "\(bus)/drivers_probe")
        if fileExists("\(path)/\(device)/driver") { return device }
        // The driver of a share is loaded by its mount.
        let kind = (try? readText("\(bus)/devices/\(device)/device"))?.trimmed
        return kind == MachineBoot.Device.share.rawValue ? device : nil
    }

    /// Gives the guest its balloon device back, once its memory is its own. Idempotent.
    static func restoreBalloon() {
        guard KernelArguments.own.isTemplate, MachineBoot.virtioDevice(.balloon) == nil else { return }
        // The ACPI id of virtio-mmio.
        for name in (try? listFolder("/sys/bus/platform/devices")) ?? []
        where name.utf8.starts(with: "LNRO0005".utf8) && !fileExists("\(transport)/\(name)") {
            attempt { () throws(SystemError) in try write(name, to: "\(transport)/bind") }
        }
    }

    /// The transports of some kinds of device, in the order in which the kernel found and so named them.
    private static func transports(of kinds: [MachineBoot.Device?]) throws(SystemError) -> [String] {
        var found: [(index: Int, transport: String)] = []
        for name in try listFolder(transport) {
            for device in (try? listFolder("\(transport)/\(name)")) ?? [] where device.utf8.starts(with: "virtio".utf8)
            {
                let kind = MachineBoot.Device(
                    rawValue: (try? readText("\(transport)/\(name)/\(device)/device"))?.trimmed ?? "")
                guard kinds.contains(kind), let index = Int(Substring(device.utf8.dropFirst(6))) else { continue }
                found.append((index, name))
            }
        }
        return found.sorted { $0.index < $1.index }.map(\.transport)
    }

    private static func write(_ text: String, to path: String) throws(SystemError) {
        let file = try openFile(path, .writeOnly)
        try writeAll(file.raw, Array(text.utf8))
    }

    /// Without echo, which would put the seed into the console's log.
    private static func readLine() throws(SystemError) -> [UInt8] {
        var usual = termios()
        try check("tcgetattr") { tcgetattr(STDIN_FILENO, &usual) }
        var silent = usual
        silent.c_lflag &= ~tcflag_t(ECHO)
        try check("tcsetattr") { tcsetattr(STDIN_FILENO, TCSANOW, &silent) }
        agentLog(BootTemplateProtocol.ready)
        let line = try readSome(STDIN_FILENO, limit: 1024) ?? []
        try check("tcsetattr") { tcsetattr(STDIN_FILENO, TCSANOW, &usual) }
        return line
    }
}
