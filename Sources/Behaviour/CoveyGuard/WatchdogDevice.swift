internal import CoveyGuardProtocol
internal import CoveySystem
internal import CoveyValues
internal import Glibc

/// An open watchdog, whose timer runs. Closing it without ``stop()`` leaves the timer running, so a guard that dies
/// has to be replaced within the timeout. Source: Linux, `Documentation/watchdog/watchdog-api.rst`.
final class WatchdogDevice {
    private static let (setOptions, setTimeout): (UInt, UInt) = (0x8004_5704, 0xC004_5706)
    private static let disableCard: Int32 = 1

    let settings: FenceWatchdog
    private let file: FileDescriptor
    /// Tests use a named pipe, which takes no ioctl.
    private let isPipe: Bool
    private var canStop = true

    /// Starts the timer. Errors: the device is missing, in use, no watchdog, or cannot keep the timeout.
    init(_ settings: FenceWatchdog) throws {
        let file = try openFile(settings.path, [.writeOnly, .nonBlocking])
        var information = stat()
        try check("fstat", settings.path) { fstat(file.raw, &information) }
        self.settings = settings
        self.file = file
        isPipe = information.st_mode & S_IFMT == S_IFIFO
        guard !isPipe else { return }
        var seconds = settings.seconds
        guard ioctl(self.file.raw, Self.setTimeout, &seconds) == 0, seconds <= settings.seconds else {
            let isWatchdog = seconds != settings.seconds || errno != ENOTTY
            if isWatchdog { _ = try stop() }
            throw CoveyError(.unsupported, "it is not a watchdog that supports a timeout of \(settings.seconds) s")
        }
    }

    /// Restarts the timer.
    func feed() throws(SystemError) { try writeAll(file.raw, Array(".".utf8)) }

    /// Stops the timer. Returns false for a driver with `nowayout`, which has to be fed from then on.
    func stop() throws(SystemError) -> Bool {
        var option = Self.disableCard
        canStop = canStop && (isPipe || ioctl(file.raw, Self.setOptions, &option) == 0)
        // The "magic close".
        if canStop { try writeAll(file.raw, Array("V".utf8)) }
        return canStop
    }
}
