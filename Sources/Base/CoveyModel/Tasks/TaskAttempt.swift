/// One try of a task, in a VM of its own. It has no result for exactly as long as that VM exists.
package struct TaskAttempt: Hashable, Codable, Sendable {
    /// From 1.
    package var number: Int
    /// Its VM.
    package var machine: MachineID
    /// The node that has its log and its files; nil until it has started.
    package var node: NodeID?
    /// That node's name.
    package var nodeName: String?
    /// When its VM was created.
    package var createdAt: Timestamp
    /// When its command was started.
    package var startedAt: Timestamp?
    /// When its VM was known to be gone.
    package var endedAt: Timestamp?
    /// How it ended.
    package var result: AttemptResult?

    /// An attempt that has just got its VM.
    package init(number: Int, machine: MachineID, createdAt: Timestamp) {
        (self.number, self.machine, self.createdAt) = (number, machine, createdAt)
    }
}

/// How an attempt ended.
package struct AttemptResult: Hashable, Codable, Sendable {
    /// The kind of end.
    package enum Outcome: String, Codable, Sendable, CaseIterable {
        /// The command exited with 0.
        case succeeded
        /// The command exited with another code, or its files could not be collected.
        case failed
        /// The command was killed after the task's timeout.
        case timedOut
        /// A user cancelled or deleted the task.
        case cancelled
        /// Its VM was stopped for one of higher priority.
        case preempted
        /// Its VM did not start.
        case startFailed
        /// Its VM or its node was lost.
        case lost
    }

    /// The kind of end.
    package var outcome: Outcome
    /// The command's exit code; 124 after a timeout, and 125 instead of 0 if a path was not collected.
    package var exitCode: Int32?
    /// What happened, unless the exit code says all.
    package var message: String?
    /// One entry for each of ``TaskOptions/collect``, if the command ended by itself or by its timeout.
    @EmptyWhenAbsent package var files: [CollectedPath] = []

    /// Puts the parts together.
    package init(_ outcome: Outcome, exitCode: Int32? = nil, message: String? = nil) {
        (self.outcome, self.exitCode, self.message) = (outcome, exitCode, message.map { String($0.prefix(500)) })
    }

    /// The paths that could not be collected.
    package var missing: [CollectedPath] { files.filter { $0.error != nil } }

    /// Adds what was collected. An attempt with a missing path has not succeeded.
    package mutating func keep(_ collected: [CollectedPath]) {
        let missing = collected.filter { $0.error != nil }.map(\.path).joined(separator: ", ")
        if outcome == .succeeded, !missing.isEmpty {
            self = Self(
                .failed, exitCode: 125,
                message: "the command exited with code 0, but Covey could not collect \(missing)")
        }
        files = collected
    }

    /// The result of an attempt whose VM is deleted before its command has had one.
    package init(interrupted machine: VirtualMachine) {
        let (spec, status) = (machine.spec, machine.status)
        if status.lastEnd == .startFailed {
            self.init(.startFailed, message: status.lastError?.message)
        } else if spec.restartRequest > 0, spec.placement?.preemptible == true {
            self.init(.preempted, message: "its VM was stopped for one of higher priority")
        } else {
            let end = status.lastError?.message ?? status.lastEndSentence ?? "it was deleted"
            self.init(.lost, message: "its VM ended early: \(end)")
        }
    }
}

/// A file or directory that was copied out of an attempt's VM.
package struct CollectedPath: Hashable, Codable, Sendable {
    /// Its path in the VM.
    package var path: String
    /// The size of its archive; nil if it could not be collected.
    package var size: ByteCount?
    /// Why it could not.
    package var error: String?

    /// Puts the parts together.
    package init(path: String, size: ByteCount? = nil, error: String? = nil) {
        (self.path, self.size, self.error) = (path, size, error.map { String($0.prefix(200)) })
    }
}

/// What a VM is to run for a task.
package struct TaskAssignment: Hashable, Codable, Sendable {
    /// The id of the command's exec.
    package static let exec = "task"

    /// The task.
    package var task: TaskID
    /// The attempt's number.
    package var attempt: Int
    /// The command, with the task's variables.
    package var program: Program
    /// See ``TaskOptions/timeoutMilliseconds``.
    package var timeoutMilliseconds: Int64?
    /// See ``TaskOptions/collect``.
    package var collect: [String] = []

    /// Puts the parts together.
    package init(task: TaskID, attempt: Int, program: Program) {
        (self.task, self.attempt, self.program) = (task, attempt, program)
    }

    /// The next attempt of a task.
    package init(next task: BatchTask) {
        self.init(
            task: task.metadata.id, attempt: (task.status.attempts.last?.number ?? 0) + 1, program: task.spec.program)
        (timeoutMilliseconds, collect) = (task.spec.options.timeoutMilliseconds, task.spec.options.collect)
        program.environment["COVEY_TASK"] = task.metadata.name
        program.environment["COVEY_TASK_ATTEMPT"] = "\(attempt)"
    }
}

/// A piece of an attempt's output.
package struct TaskLogChunk: Hashable, Sendable {
    /// The stream and the bytes.
    package var chunk: LogChunk
    /// The bytes of that stream before it. A gap is output that was dropped.
    package var offset: Int64

    /// Puts the parts together.
    package init(_ chunk: LogChunk, at offset: Int64) { (self.chunk, self.offset) = (chunk, offset) }
}

/// How much of an attempt's output a reader has.
package struct TaskLogPosition: Hashable, Sendable {
    /// Bytes of standard output.
    package var stdout: Int64
    /// Bytes of standard error.
    package var stderr: Int64

    /// A position; by default the start.
    package init(stdout: Int64 = 0, stderr: Int64 = 0) { (self.stdout, self.stderr) = (stdout, stderr) }

    /// Moves past a piece. Returns the part of it that is new, and how many bytes before that are missing.
    package mutating func advance(over piece: TaskLogChunk) -> (new: TaskLogChunk, dropped: Int64)? {
        let path: WritableKeyPath<Self, Int64> = piece.chunk.stream == .stderr ? \.stderr : \.stdout
        let (known, (end, overflows)) = (
            self[keyPath: path], piece.offset.addingReportingOverflow(Int64(piece.chunk.bytes.count))
        )
        guard !overflows, piece.offset >= 0, end > known else { return nil }
        self[keyPath: path] = end
        let start = max(known, piece.offset)
        let bytes = Array(piece.chunk.bytes.suffix(Int(end - start)))
        return (TaskLogChunk(LogChunk(piece.chunk.stream, bytes), at: start), start - known)
    }
}

extension BatchTask {
    /// An attempt by number; nil is the newest that has started, or else the newest. Errors: ``ErrorCode/notFound``.
    package func attempt(_ number: Int?) throws(CoveyError) -> TaskAttempt {
        let (name, all) = (metadata.name, status.attempts)
        if let found = number == nil
            ? all.last(where: { $0.node != nil }) ?? all.last : all.first(where: { $0.number == number })
        {
            return found
        }
        throw CoveyError(
            .notFound, "task \(name) has no attempt\(number.map { " \($0)" } ?? "")",
            remedy: spec.hasChildren
                ? "name one of its tasks: covey task ls \(name)" : "see covey task inspect \(name)",
            resource: ResourceReference("task", name))
    }

    /// The position of a path among those that an attempt has collected. Errors: ``ErrorCode/notFound``.
    package func index(ofCollected path: String, in attempt: TaskAttempt) throws(CoveyError) -> Int {
        let (paths, files) = (spec.options.collect, attempt.result?.files ?? [])
        guard let index = paths.firstIndex(where: { $0.split(separator: "/") == path.split(separator: "/") }) else {
            throw CoveyError(
                .notFound, "task \(metadata.name) does not collect \(path.prefix(200))",
                remedy: paths.isEmpty ? "run it with --collect PATH" : "name one of \(paths.joined(separator: ", "))")
        }
        guard index >= files.count || files[index].error != nil else { return index }
        let why = index < files.count ? files[index].error : attempt.result == nil ? "it has not ended" : nil
        throw CoveyError(
            .notFound,
            "attempt \(attempt.number) of task \(metadata.name) has not collected \(paths[index]): "
                + (why ?? "its command was interrupted"))
    }
}
