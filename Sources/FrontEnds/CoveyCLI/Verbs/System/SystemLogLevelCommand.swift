internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey system log-level`.
struct SystemLogLevelCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "log-level",
        abstract: "Show or temporarily change the daemon's log level.",
        discussion: """
            The levels are trace, debug, info, notice, warning, error and critical. `default` restores the configured \
            level, as does a restart or a configuration reload.

            Example: covey system log-level debug
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The new level. Omit it to show the current one.")
    var level: Choice?

    /// A level, or the configuration's.
    enum Choice: Hashable, Sendable, ExpressibleByArgument {
        case configured
        case level(LogLevel)

        static var allValueStrings: [String] { LogLevel.allCases.map(\.rawValue) + ["default"] }

        init?(argument: String) {
            if argument.lowercased() == "default" {
                self = .configured
            } else if let level = LogLevel(ignoringCase: argument) {
                self = .level(level)
            } else {
                return nil
            }
        }

        var level: LogLevel? {
            switch self {
            case .configured: nil
            case .level(let level): level
            }
        }
    }

    func perform() async throws -> Int32 {
        let setting = try await global.connect { client in
            guard let level else { return try await client.system.logLevel() }
            return try await client.system.setLogLevel(level.level)
        }
        try global.printed.object(setting, name: setting.level.rawValue)
        return 0
    }
}
