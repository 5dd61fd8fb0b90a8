package import CoveyModel

extension LogLevel: WireEnumeration {
    package var wire: Covey_V1_LogLevel {
        switch self {
        case .trace: .trace
        case .debug: .debug
        case .info: .info
        case .notice: .notice
        case .warning: .warning
        case .error: .error
        case .critical: .critical
        }
    }
}

extension Covey_V1_LogSetting {
    /// The message of a setting.
    package init(_ model: LogSetting) {
        self.init()
        level = model.level.wire
        configured = model.configured.wire
    }
}

extension LogSetting {
    /// The value of a message.
    package init(_ message: Covey_V1_LogSetting) throws(CoveyError) {
        self.init(
            level: try LogLevel(wire: message.level, "level"),
            configured: try LogLevel(wire: message.configured, "configured"))
    }
}
