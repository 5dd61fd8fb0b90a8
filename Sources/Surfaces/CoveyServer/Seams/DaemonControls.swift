package import CoveyModel

/// What a server may ask of the process that it runs in.
package struct DaemonControls: Sendable {
    /// What is logged.
    package var log: @Sendable () -> LogSetting
    /// Logs from this severity on; nil is what the configuration says.
    package var setLog: @Sendable (LogLevel?) -> LogSetting
    /// At most so many of the newest lines of the log, oldest first.
    package var recentLog: @Sendable (Int) -> [String]

    /// Puts the parts together; what is left out does nothing.
    package init(
        log: @escaping @Sendable () -> LogSetting = { LogSetting(level: .info, configured: .info) },
        setLog: @escaping @Sendable (LogLevel?) -> LogSetting = { LogSetting(level: $0 ?? .info, configured: .info) },
        recentLog: @escaping @Sendable (Int) -> [String] = { _ in [] }
    ) {
        self.log = log
        self.setLog = setLog
        self.recentLog = recentLog
    }
}
