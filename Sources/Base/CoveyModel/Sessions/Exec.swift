/// The size of a terminal in characters.
package struct TerminalSize: Hashable, Codable, Sendable {
    /// Characters in a line.
    package var columns: Int
    /// Lines.
    package var rows: Int

    /// Makes a size.
    package init(columns: Int, rows: Int) {
        self.columns = columns
        self.rows = rows
    }
}

/// What a caller sends to a program in a guest.
package enum ExecInput: Hashable, Sendable {
    /// The next bytes of standard input.
    case standardInput([UInt8])
    /// The end of standard input.
    case end
    /// The terminal has another size.
    case resize(TerminalSize)
    /// A signal, by its number on Linux.
    case signal(Int32)
}

/// How a program ended.
package struct ExecExit: Hashable, Codable, Sendable {
    /// The exit code; 128 and the signal where one ended it.
    package var code: Int32
    /// The signal that ended it.
    package var signal: Int32?
    /// Whether it was killed at the end of its timeout.
    @FalseWhenAbsent package var timedOut = false

    /// Makes an end.
    package init(code: Int32, signal: Int32? = nil) {
        self.code = code
        self.signal = signal
    }
}

/// What a program in a guest sends to its caller.
package enum ExecOutput: Hashable, Sendable {
    /// The program runs under this exec id.
    case started(String, pid: Int32? = nil)
    /// The next bytes of standard output; all output of a program with a terminal.
    case stdout([UInt8])
    /// The next bytes of standard error.
    case stderr([UInt8])
    /// What was said before the caller connected has been told; only where it asked for what was said of late.
    case caughtUp
    /// It ended; nothing follows.
    case exited(ExecExit)
}

/// A program that Covey started in a guest.
package struct ExecRecord: Hashable, Codable, Sendable {
    /// The id of the machine's own program.
    package static let main = "main"
    /// How many records of finished execs a VM keeps.
    package static let mostKept = 100

    /// Its id, unique within the machine.
    package var id: String
    /// The program and its arguments.
    package var arguments: [String]
    /// Whether it has not ended.
    package var running: Bool
    /// The exit code, once it has ended.
    package var exitCode: Int32?
    /// When it was started.
    package var startedAt: Timestamp?
    /// The user that it was started as; nil is the image's.
    package var user: String?
    /// Whether it has a terminal.
    package var terminal: Bool
    /// The process id in the guest. This and the following are known while it runs.
    package var pid: Int32?
    package var workingDirectory: String?
    package var standardInput: Bool?

    /// Makes a record.
    package init(
        id: String, arguments: [String], running: Bool, exitCode: Int32? = nil, startedAt: Timestamp? = nil,
        user: String? = nil, terminal: Bool = false
    ) {
        self.id = id
        self.arguments = arguments
        self.running = running
        self.exitCode = exitCode
        self.startedAt = startedAt
        self.user = user
        self.terminal = terminal
    }
}

extension CoveyError {
    /// The VM has no record of an exec.
    package static func execNotFound(_ exec: String, in machine: String) -> CoveyError {
        notFound(
            "exec", exec,
            remedy: "a VM keeps its newest \(ExecRecord.mostKept) finished execs; list them: covey exec ls \(machine)")
    }

    /// A request to start a command was sent, and `cause` kept its response from arriving.
    package static func mayHaveStarted(_ cause: CoveyError) -> CoveyError {
        var error = CoveyError(
            .outcomeUnknown, "the command may have started, or may still start",
            remedy: "check before you run it again: covey exec ls VM", retryable: false)
        error.causes = [cause.message] + cause.causes
        return error
    }
}

/// Where a piece of a log came from.
package enum LogStream: String, Codable, Sendable, CaseIterable { case stdout, stderr, console }

/// A piece of a log.
package struct LogChunk: Hashable, Sendable {
    /// Where it came from.
    package var stream: LogStream
    /// The bytes.
    package var bytes: [UInt8]
    /// When the node recorded them; nil for the console.
    package var time: Timestamp?

    /// Makes a piece.
    package init(_ stream: LogStream, _ bytes: [UInt8]) {
        self.stream = stream
        self.bytes = bytes
    }
}

/// Something of ours on a host that no record accounts for; it is left alone until somebody purges it.
package struct Leak: Hashable, Codable, Sendable {
    /// Names it in a purge.
    package var id: String
    /// What it is, such as `process`, `folder`, `volume`, `image` or `record`.
    package var kind: String
    /// The path, pid or key.
    package var name: String
    /// Why it is left alone.
    package var reason: String
    /// What the data belonged to, such as `vm db`; nil if that is not known.
    package var resource: String?
    /// The tenant of that resource.
    package var tenant: String?
    /// When the data was last written.
    package var modifiedAt: Timestamp?
    /// The disk space that it takes.
    package var size: ByteCount?
    /// When the trash deletes it at the latest; nil is never.
    package var expiresAt: Timestamp?
    /// The name of the node that has it. Only a list of the trash says it.
    package var node: String?
    /// The stack or Compose project that the resource belonged to.
    package var stack: String?
    /// Whether it is a copy that a migration or a replication left behind, or the root disk of a service's replica.
    @FalseWhenAbsent package var redundant = false

    /// Makes a leak.
    package init(id: String, kind: String, name: String, reason: String) {
        self.id = id
        self.kind = kind
        self.name = name
        self.reason = reason
    }

    /// The name of what the data belonged to.
    package var formerName: String? { resource?.split(separator: " ", maxSplits: 1).dropFirst().first.map(String.init) }

    /// Whether its data is older than another's.
    package func precedes(_ other: Leak) -> Bool { modifiedAt?.milliseconds ?? 0 < other.modifiedAt?.milliseconds ?? 0 }
}

/// What a daemon says of itself.
package struct DaemonVersion: Hashable, Codable, Sendable {
    /// The semantic version.
    package var version: String
    /// The commit that it was built from; nil where the build did not know.
    package var commit: String?
    /// The instance of its root.
    package var instance: String
    /// The root folder, where one was given.
    package var root: String?

    /// Makes a version.
    package init(version: String, commit: String? = nil, instance: String, root: String? = nil) {
        self.version = version
        self.commit = commit
        self.instance = instance
        self.root = root
    }
}

/// How an exec is run.
package struct ExecOptions: Hashable, Sendable {
    /// After this time the guest kills its process group.
    package var timeout: Duration?
    /// Whether the output of a detached exec is streamed to its caller.
    package var follows: Bool
    /// Whether it gets `USER` and `LOGNAME`, and starts in the user's home directory instead of `/`.
    package var isLogin: Bool

    package init(timeout: Duration? = nil, follows: Bool = false, isLogin: Bool = false) {
        (self.timeout, self.follows, self.isLogin) = (timeout, follows, isLogin)
    }
}
