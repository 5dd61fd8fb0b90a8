internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The guest's part of ``BootTemplateProtocol``.
enum TemplateBoot {
    /// Releasing a device here, rather than at its own driver, makes the next probe reset it and read all of it again.
    private static let transport = "/sys/bus/platform/drivers/virtio-mmio"

    /// Returns in a VM that was restored from the template, once it has its own entropy, clock, disks and interfaces.
    static func awaitRestore() throws(SystemError) {
        let devices = try placeholders()
        for device in devices { try tell("unbind", device) }
        guard let (clock, seed) = BootTemplateProtocol.parse(try readLine()) else {
            throw SystemError("read", "the host's seed", errno: EPROTO)
        }
        // Each call takes 64 bytes.
        for start in stride(from: 0, to: seed.count, by: 64) {
            let part = Array(seed[start...])
            try check("reseed") { covey_reseed(part, part.count) }
        }
        try check("clock_settime") { covey_set_clock(clock.milliseconds) }
        for device in devices { try tell("bind", device) }
    }

    /// The transports of the disks and interfaces, in the order in which the kernel found and so named them.
    private static func placeholders() throws(SystemError) -> [String] {
        var found: [(index: Int, transport: String)] = []
        for name in try listFolder(transport) {
            for device in (try? listFolder("\(transport)/\(name)")) ?? [] where device.utf8.starts(with: "virtio".utf8)
            {
                let kind = MachineBoot.Device(
                    rawValue: (try? readText("\(transport)/\(name)/\(device)/device"))?.trimmed ?? "")
                guard kind == .network || kind == .disk, let index = Int(Substring(device.utf8.dropFirst(6)))
                else { continue }
                found.append((index, name))
            }
        }
        guard !found.isEmpty else { throw SystemError("find", "virtio-mmio disks", errno: ENODEV) }
        return found.sorted { $0.index < $1.index }.map(\.transport)
    }

    private static func tell(_ action: String, _ device: String) throws(SystemError) {
        let file = try openFile("\(transport)/\(action)", .writeOnly)
        try writeAll(file.raw, Array(device.utf8))
    }

    /// Without echo, which would put the seed into the console's log.
    private static func readLine() throws(SystemError) -> [UInt8] {
        var usual = termios()
        try check("tcgetattr") { tcgetattr(STDIN_FILENO, &usual) }
        var silent = usual
        silent.c_lflag &= ~tcflag_t(ECHO)
        try check("tcsetattr") { tcsetattr(STDIN_FILENO, TCSANOW, &silent) }
        agentLog(BootTemplateProtocol.ready)
        let line = try readSome(STDIN_FILENO, limit: 256) ?? []
        try check("tcsetattr") { tcsetattr(STDIN_FILENO, TCSANOW, &usual) }
        return line
    }
}
