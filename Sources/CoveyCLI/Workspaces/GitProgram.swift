internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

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
        /// At most 32 KiB.
        case bytes([UInt8])
    }

    /// How long a look into a repository may take.
    static let short = Duration.seconds(60)
    /// How long work on all of a repository may take.
    static let long = Duration.seconds(1800)
    private static let outputLimit = 256 << 20
    private static let errorLimit = 16 << 10

    private let path: String
    private let pool = BlockingPool("covey-git")

    /// git, as `PATH` has it. Errors: ``ErrorCode/unsupported`` where it is not installed.
    init() throws(CoveyError) {
        let folders = (ProcessEnvironment["PATH"] ?? "/usr/local/bin:/usr/bin:/bin").split(separator: ":")
        guard let folder = folders.first(where: { access("\($0)/git", X_OK) == 0 }) else {
            throw CoveyError(
                .unsupported, "git is not installed on this host", remedy: "install it: apt-get install git")
        }
        path = "\(folder)/git"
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
        let plan = self.environment(settings, environment)
        let words = [path] + arguments
        return try await withDeadline(limit, "git \(arguments.first { !$0.hasPrefix("-") } ?? "")") {
            let child = try await pool.run { try GitChild(words, environment: plan, folder: folder, input: input) }
            return try await withTaskCancellationHandler {
                async let output = pool.run { try child.readOutput(limit: GitProgram.outputLimit) }
                async let error = pool.run { try child.readError(limit: GitProgram.errorLimit) }
                let ending = try await pool.run { try child.end() }
                let code: Int32 =
                    switch ending {
                    case .exited(let code): code
                    case .signalled(let signal): 128 + signal
                    }
                return GitOutcome(
                    code: code, output: try await output, error: String(decoding: try await error, as: UTF8.self))
            } onCancel: {
                child.kill()
            }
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

    private func environment(_ settings: Settings, _ more: [String: String]) -> [String] {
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
        return all.map { "\($0.key)=\($0.value)" }.sorted()
    }
}

/// A run of git: in a session of its own, so that all of it can be ended. Its calls block.
private final class GitChild: Sendable {
    private let pid: Int32
    private let descriptor: ProcessDescriptor
    private let output: FileDescriptor
    private let error: FileDescriptor
    private let isOver = Mutex(false)

    init(_ arguments: [String], environment: [String], folder: String, input: GitProgram.Input) throws {
        var outputs = try makePipe()
        var errors = try makePipe()
        let writing = outputs.takeSecond()
        let saying = errors.takeSecond()
        var descriptors = [1: writing.raw, 2: saying.raw] as [Int32: Int32]
        var given: FileDescriptor?
        if case .bytes(let bytes) = input {
            guard bytes.count <= 32 << 10 else { throw CoveyError(.internalError, "the input for git is too large") }
            var inputs = try makePipe()
            let reading = inputs.takeFirst()
            let filling = inputs.takeSecond()
            try writeAll(filling.raw, bytes)
            descriptors[0] = reading.raw
            given = consume reading
        }
        let plan = SpawnPlan(
            arguments: arguments, environment: environment, workingDirectory: folder, descriptors: descriptors,
            rights: .inherited)
        let process = try plan.start()
        pid = process.pid
        descriptor = process.takeDescriptor()
        output = outputs.takeFirst()
        error = errors.takeFirst()
        _ = consume given
    }

    func readOutput(limit: Int) throws -> [UInt8] {
        var bytes: [UInt8] = []
        while let part = try readSome(output.raw), !part.isEmpty {
            bytes += part
            guard bytes.count <= limit else {
                kill()
                throw CoveyError(.exhausted, "git printed more than \(ByteCount(Int64(limit)))")
            }
        }
        return bytes
    }

    /// The last bytes of standard error.
    func readError(limit: Int) throws -> [UInt8] {
        var bytes: [UInt8] = []
        while let part = try readSome(error.raw), !part.isEmpty { bytes = (bytes + part).suffix(limit) }
        return bytes
    }

    /// Waits until it has ended.
    func end() throws -> ProcessDescriptor.Ending {
        while true {
            var wait = pollfd(fd: descriptor.raw, events: Int16(POLLIN), revents: 0)
            try check("poll", "git") { poll(&wait, 1, -1) }
            let ending = try isOver.withLock { isOver in
                let ending = try descriptor.reap()
                isOver = ending != nil
                return ending
            }
            if let ending { return ending }
        }
    }

    /// Ends it with all that it started.
    func kill() {
        isOver.withLock { isOver in
            // Not reaped yet, so that the number is still its own.
            if !isOver { _ = Glibc.kill(-pid, SIGKILL) }
        }
    }
}
