package import CoveyModel
internal import CoveyServer
internal import CoveySystem
package import Logging
internal import ServiceLifecycle
internal import Synchronization
internal import UnixSignals

/// A reading of a daemon's configuration.
package struct ConfigurationReading: Hashable, Sendable {
    /// The settings that take effect at once, by their names.
    package var live: [String: String]
    /// All others, which take effect when the daemon starts.
    package var fixed: [String: String]
    /// What is logged.
    package var logLevel: LogLevel
    /// CPUs of machines that name none.
    package var cpus: Int
    /// Memory of machines that name none.
    package var memory: ByteCount
    /// Calls a second that one user may make.
    package var rateLimit: Int

    /// Puts the parts together.
    package init(
        live: [String: String], fixed: [String: String], logLevel: LogLevel, cpus: Int, memory: ByteCount,
        rateLimit: Int
    ) {
        self.live = live
        self.fixed = fixed
        self.logLevel = logLevel
        self.cpus = cpus
        self.memory = memory
        self.rateLimit = rateLimit
    }

    /// The names of settings that another reading gives another value.
    static func changed(_ old: [String: String], _ new: [String: String]) -> [String] {
        Set(old.keys).union(new.keys).filter { old[$0] != new[$0] }.sorted()
    }
}

/// The configuration that a daemon goes by, and what its file has come to say since.
package final class ConfigurationKeeper: Sendable {
    /// What came of a reading.
    package struct Outcome: Hashable, Sendable {
        /// Settings that are in force now.
        package var applied: [String]
        /// Settings that take a restart, since the daemon's start.
        package var waiting: [String]

        /// Makes an outcome.
        package init(applied: [String], waiting: [String]) {
            self.applied = applied
            self.waiting = waiting
        }
    }

    private struct State {
        var inForce: ConfigurationReading
        var conditions: [Condition] = []
    }

    private let state: Mutex<State>
    private let read: @Sendable () async throws -> ConfigurationReading
    private let now: @Sendable () -> Timestamp
    private let logger: Logger

    /// - Parameters:
    ///   - first: What the daemon was started with.
    ///   - read: Reads it again.
    ///   - now: The time.
    package init(
        _ first: ConfigurationReading, read: @escaping @Sendable () async throws -> ConfigurationReading,
        now: @escaping @Sendable () -> Timestamp, logger: Logger
    ) {
        state = Mutex(State(inForce: first))
        self.read = read
        self.now = now
        self.logger = logger
    }

    /// What is to be said of it.
    package var conditions: [Condition] { state.withLock { $0.conditions } }

    /// Reads it again and puts into force what can be. One that cannot be read changes nothing. Nil then.
    package func reload(_ apply: (ConfigurationReading) -> Void) async -> Outcome? {
        let reading: ConfigurationReading
        do { reading = try await read() } catch {
            let problem = CoveyError.wrapping(error)
            logger.error(
                "configuration reload failed; keeping the previous configuration", metadata: ["error": "\(problem)"])
            say(
                .configurationReadable, "Unreadable",
                "cannot reload the configuration; the previous one stays in effect: \(problem)")
            return nil
        }
        let outcome = state.withLock { state in
            let applied = ConfigurationReading.changed(state.inForce.live, reading.live)
            // What is fixed stays what it was at the start, and counts until a restart.
            let waiting = ConfigurationReading.changed(state.inForce.fixed, reading.fixed)
            let fixed = state.inForce.fixed
            state.inForce = reading
            state.inForce.fixed = fixed
            state.conditions.clear(.configurationReadable)
            return Outcome(applied: applied, waiting: waiting)
        }
        // Said at the level of before: the new one may hide it.
        logger.log(
            level: outcome.waiting.isEmpty ? .notice : .warning, "configuration reloaded",
            metadata: [
                "applied": "\(outcome.applied.joined(separator: ","))",
                "waiting": "\(outcome.waiting.joined(separator: ","))",
            ])
        apply(reading)
        if outcome.waiting.isEmpty {
            state.withLock { $0.conditions.clear(.configurationApplied) }
        } else {
            say(
                .configurationApplied, "RestartNeeded",
                "these changed settings require a daemon restart: \(outcome.waiting.joined(separator: ", "))")
        }
        return outcome
    }

    private func say(_ type: ConditionType, _ reason: String, _ message: String) {
        let condition = Condition(type: type, state: .no, reason: reason, message: message, since: now())
        state.withLock { $0.conditions.set(condition) }
    }
}

/// Reads the configuration again at each SIGHUP.
struct ReloadService: Service {
    let keeper: ConfigurationKeeper
    let apply: @Sendable (ConfigurationReading) -> Void

    func run() async throws {
        for await _ in await UnixSignalsSequence(trapping: .sighup).cancelOnGracefulShutdown() {
            _ = await keeper.reload(apply)
        }
    }
}
