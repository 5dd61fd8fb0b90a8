package import CoveyModel
internal import CoveyServer
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc
package import Logging
internal import Synchronization

/// What a daemon logs: from which severity on, which may change while it runs, and the newest lines.
package final class LogSwitch: Sendable {
    private struct State {
        var configured: LogLevel
        var chosen: LogLevel?
        /// The newest lines, oldest first.
        var lines: [String] = []
        var first = 0
    }

    /// So many lines are kept, each up to a length.
    private static let mostLines = 2000
    private static let longestLine = 1000

    private let state: Mutex<State>

    /// A switch that stands where the configuration says.
    package init(_ configured: LogLevel) { state = Mutex(State(configured: configured)) }

    /// How it stands.
    package var setting: LogSetting {
        state.withLock { LogSetting(level: $0.chosen ?? $0.configured, configured: $0.configured) }
    }

    /// Sets it until it is configured again; nil is as configured. Returns how it stands then.
    package func choose(_ level: LogLevel?) -> LogSetting {
        state.withLock { $0.chosen = level }
        return setting
    }

    /// Sets it as the configuration says, whatever was chosen.
    package func configure(_ level: LogLevel) {
        state.withLock {
            $0.configured = level
            $0.chosen = nil
        }
    }

    /// At most so many of the newest lines, oldest first.
    package func recent(_ count: Int) -> [String] {
        state.withLock { state in
            let lines = state.lines[state.first...] + state.lines[..<state.first]
            return Array(lines.suffix(max(0, count)))
        }
    }

    /// Writes to standard error what the switch lets through.
    package func handler(_ label: String, format: LogFormat = .text) -> any LogHandler {
        SwitchedLogHandler(
            gate: self, format: format, base: StreamLogHandler(label: label, stream: LogStream(keeper: self)))
    }

    fileprivate func keep(_ text: String) {
        let line = String(text.prefix { $0 != "\n" }.prefix(Self.longestLine))
        state.withLock { state in
            if state.lines.count < Self.mostLines { return state.lines.append(line) }
            state.lines[state.first] = line
            state.first = (state.first + 1) % Self.mostLines
        }
    }
}

/// Standard error, with a copy of each line for those who ask later.
private struct LogStream: TextOutputStream, Sendable {
    let keeper: LogSwitch

    mutating func write(_ text: String) {
        keeper.keep(text)
        // Who has closed standard error wants no log.
        do throws(SystemError) { try writeAll(STDERR_FILENO, Array(text.utf8)) } catch { return }
    }
}

/// Lets through what its switch says at that moment; setting a level of its own does nothing.
private struct SwitchedLogHandler: LogHandler {
    let gate: LogSwitch
    let format: LogFormat
    var base: StreamLogHandler

    var logLevel: Logger.Level {
        get { gate.setting.level.logged }
        set { _ = newValue }
    }

    var metadata: Logger.Metadata {
        get { base.metadata }
        set { base.metadata = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { base[metadataKey: key] }
        set { base[metadataKey: key] = newValue }
    }

    func log(event: LogEvent) {
        var event = event
        event.metadata = ObservedCall.logMetadata.merging(event.metadata ?? [:]) { $1 }
        guard format == .json else { return base.log(event: event) }
        var fields = metadata.merging(event.metadata ?? [:]) { $1 }.mapValues(\.description)
        (fields["time"], fields["level"], fields["message"]) = (
            "\(Daemon.now())", event.level.rawValue, "\(event.message)"
        )
        if let error = event.error { fields["error"] = "\(error)" }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        var stream = LogStream(keeper: gate)
        if let line = try? encoder.encode(fields) { stream.write(String(decoding: line, as: UTF8.self) + "\n") }
    }
}

extension LogLevel {
    /// What the logger calls it.
    package var logged: Logger.Level {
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
