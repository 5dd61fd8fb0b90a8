internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Subprocess

/// How a run of git ended.
struct GitOutcome: Sendable {
    /// The exit code; 128 and the signal where one ended it.
    var code: Int32
    /// Standard output.
    var output: [UInt8]
    /// The end of standard error.
    var error: String

    /// Standard output without the last newline.
    var line: String {
        var bytes = output[...]
        if bytes.last == UInt8(ascii: "\n") { bytes.removeLast() }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// What git said went wrong, in one line.
    var reason: String {
        let lines = error.split(separator: "\n").map { String($0) }
        let told = lines.first { $0.hasPrefix("fatal: ") || $0.hasPrefix("error: ") } ?? lines.last ?? "no error output"
        let text = told.hasPrefix("fatal: ") || told.hasPrefix("error: ") ? String(told.dropFirst(7)) : told
        return GuestText.plain(text)
    }
}

/// The host's git, run as the user who runs this.
///
/// It never asks, shows no pager, and hears nothing of `GIT_DIR` and its like from this process's environment.
struct GitProgram: Sendable {
    /// Whose settings count.
    enum Settings: Sendable {
        /// The user's, in a repository of theirs.
        case user
        /// None but the repository's own: for repositories that we made.
        case none
    }

    /// What goes to standard input.
    enum Input: Sendable {
        case nothing
        case bytes([UInt8])
    }

    /// How long a look into a repository may take.
    static let short = Duration.seconds(60)
    /// How long work on all of a repository may take.
    static let long = Duration.seconds(1800)
    private static let outputLimit = 256 << 20
    private static let errorLimit = 16 << 10

    /// git, as `PATH` has it. Errors: ``ErrorCode/unsupported`` where it is not installed.
    init() throws(CoveyError) {
        let folders = (ProcessEnvironment["PATH"] ?? "/usr/local/bin:/usr/bin:/bin").split(separator: ":")
        guard folders.contains(where: { access("\($0)/git", X_OK) == 0 }) else {
            throw CoveyError(
                .unsupported, "git is not installed on this host", remedy: "install it: apt-get install git")
        }
    }

    /// Runs git and returns how it ended, whatever the exit code.
    ///
    /// - Parameters:
    ///   - folder: Where it runs.
    ///   - environment: Variables beside those of this process.
    /// - Throws: ``ErrorCode/deadline``.
    func run(
        _ arguments: [String], in folder: String, settings: Settings = .user, environment: [String: String] = [:],
        input: Input = .nothing, limit: Duration = GitProgram.short
    ) async throws -> GitOutcome {
        var variables: [Environment.Key: String] = [:]
        for (name, value) in self.environment(settings, environment) {
            if let key = Environment.Key(rawValue: name) { variables[key] = value }
        }
        var options = PlatformOptions()
        options.createSession = true
        options.teardownSequence = [.gracefulShutDown(toProcessGroup: true, allowedDurationToNextStep: .seconds(3))]
        let configuration = Configuration(
            executable: .name("git"), arguments: Arguments(["-C", folder] + arguments), environment: .custom(variables),
            platformOptions: options)
        let bytes: [UInt8] = if case .bytes(let bytes) = input { bytes } else { [] }
        return try await withDeadline(limit, "git \(arguments.first { !$0.hasPrefix("-") } ?? "")") {
            let result = try await Subprocess.run(
                configuration, input: .array(bytes), output: .bytes(limit: Self.outputLimit),
                error: .bytes(limit: Self.outputLimit))
            let code: Int32 =
                switch result.terminationStatus {
                case .exited(let code): code
                case .signaled(let signal): 128 + signal
                }
            let error = String(decoding: result.standardError.suffix(Self.errorLimit), as: UTF8.self)
            return GitOutcome(code: code, output: result.standardOutput, error: error)
        }
    }

    /// Runs git, which must succeed.
    ///
    /// - Parameter doing: What fails, for the message.
    @discardableResult
    func succeed(
        _ doing: String, _ arguments: [String], in folder: String, settings: Settings = .user,
        environment: [String: String] = [:], input: Input = .nothing, limit: Duration = GitProgram.short
    ) async throws -> GitOutcome {
        let outcome = try await run(
            arguments, in: folder, settings: settings, environment: environment, input: input, limit: limit)
        guard outcome.code == 0 else { throw CoveyError(.failure, "\(doing): git: \(outcome.reason)") }
        return outcome
    }

    private func environment(_ settings: Settings, _ more: [String: String]) -> [String: String] {
        var all = ProcessEnvironment.all.filter { name, _ in
            guard name.hasPrefix("GIT_") else { return true }
            return settings == .user && (name.hasPrefix("GIT_CONFIG") || name == "GIT_CEILING_DIRECTORIES")
        }
        all["LC_ALL"] = "C"
        all["GIT_TERMINAL_PROMPT"] = "0"
        all["GIT_OPTIONAL_LOCKS"] = "0"
        all["GIT_LFS_SKIP_SMUDGE"] = "1"
        if settings == .none {
            all["GIT_CONFIG_GLOBAL"] = "/dev/null"
            all["GIT_CONFIG_NOSYSTEM"] = "1"
            all["GIT_ATTR_NOSYSTEM"] = "1"
        }
        for (name, value) in more { all[name] = value }
        return all
    }
}
