internal import CCovey
internal import CoveyGuestProtocol
internal import CoveySystem
internal import Glibc

/// Detects that systemd is about to reboot or power off. The host records an unannounced reset as a crash.
///
/// When all units have stopped, PID 1 executes systemd-shutdown with the action as its first argument.
final class SystemdShutdownWatch {
    private static let program = "systemd-shutdown"
    /// How long the exec may take after it has opened the program, as on a busy disk.
    private static let execLimit = Duration.seconds(60)

    private let loop: EventLoop
    private let inotify: FileDescriptor
    private let announce: (GuestEvent) -> Void
    private var pollsUntil: ContinuousClock.Instant?

    /// Nil if the image has no systemd.
    static func start(on loop: EventLoop, announce: @escaping (GuestEvent) -> Void) throws(SystemError)
        -> SystemdShutdownWatch?
    {
        let paths = ["/usr/lib/systemd/\(program)", "/lib/systemd/\(program)"]
        guard let path = paths.first(where: { access($0, X_OK) == 0 }) else { return nil }
        // An upgrade replaces the file, so its directory is watched.
        let inotify = try check("inotify", path) { covey_watch_opening(parentFolder(resolvedPath(path))) }
        let watch = SystemdShutdownWatch(loop: loop, inotify: inotify, announce: announce)
        try loop.add(inotify, .readable) { [weak watch] _ in watch?.readEvents() }
        return watch
    }

    private init(loop: EventLoop, inotify: Int32, announce: @escaping (GuestEvent) -> Void) {
        self.inotify = FileDescriptor(owning: inotify)
        self.loop = loop
        self.announce = announce
    }

    private func readEvents() {
        // In an inotify event, a NUL precedes the name (the top of its length) and another ends it.
        let fields = ((try? readSome(inotify.raw, limit: 4096)) ?? []).split(separator: 0)
        guard fields.contains(where: { $0.elementsEqual(Self.program.utf8) }) else { return }
        let isPolling = pollsUntil != nil
        pollsUntil = .now + Self.execLimit
        if !isPolling { poll() }
    }

    private func poll() {
        if let event = currentAction() { return announce(event) }
        guard let deadline = pollsUntil, .now < deadline else {
            pollsUntil = nil
            return
        }
        loop.after(.milliseconds(10)) { [weak self] in self?.poll() }
    }

    private func currentAction() -> GuestEvent? {
        let line = ((try? readFile("/proc/1/cmdline", limit: 65536)) ?? []).split(separator: 0)
        let arguments = line.map { String(decoding: $0, as: UTF8.self) }
        guard arguments.count > 1, arguments[0].hasSuffix(Self.program) else { return nil }
        switch arguments[1] {
        case "reboot" where SystemdEnd().isPowerOff, "poweroff", "halt": return .poweringOff(reason: "guest")
        case "reboot", "kexec": return .rebooting
        default: return .goingDown
        }
    }
}
