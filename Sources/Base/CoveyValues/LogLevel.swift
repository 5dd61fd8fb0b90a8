/// The severities of log lines, least first.
package enum LogLevel: String, CaseIterable, Codable, Sendable {
    case trace, debug, info, notice, warning, error, critical
}

/// What a daemon logs.
package struct LogSetting: Hashable, Codable, Sendable {
    /// This and all that is more severe.
    package var level: LogLevel
    /// What its configuration says.
    package var configured: LogLevel

    /// Puts both together.
    package init(level: LogLevel, configured: LogLevel) {
        self.level = level
        self.configured = configured
    }
}

/// How a daemon writes its log.
package enum LogFormat: String, CaseIterable, Sendable {
    /// Lines for people.
    case text
    /// One JSON object per line.
    case json
}
