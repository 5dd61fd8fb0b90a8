internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Logging

/// Tells the service manager that started this process how it stands; without one, nobody.
///
/// Source: sd_notify(3); systemd.service(5), `Type=notify`.
struct ServiceNotification: Sendable {
    private let socket: String?
    private let logger: Logger

    /// Whom the environment names.
    init(logger: Logger) {
        let named = getenv("NOTIFY_SOCKET").map { String(cString: $0) }
        // Names of other forms are not the host's own manager's.
        socket = named.flatMap { $0.hasPrefix("/") ? $0 : nil }
        self.logger = logger
    }

    /// The unit counts as started from the first call on; the status is what `systemctl status` shows. Does not wait.
    func started(_ status: String) {
        guard let socket else { return }
        do {
            let connection = try connectUnix(socket, .datagrams)
            try writeAll(connection.raw, Array("READY=1\nSTATUS=\(status)\n".utf8))
        } catch {
            logger.warning("cannot notify the service manager", metadata: ["error": "\(error)"])
        }
    }
}
