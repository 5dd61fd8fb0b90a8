/// The id of a task.
package typealias TaskID = Identifier<BatchTask>

/// A command that runs to completion in a VM of its own, or an array or a schedule, which creates such tasks.
package struct BatchTask: Hashable, Codable, Sendable {
    /// Id, name, tenant and labels. A child's name is its parent's, a dot and a suffix.
    package var metadata: Metadata<BatchTask>
    /// What is to run.
    package var spec: TaskSpec
    /// What has happened.
    package var status: TaskStatus

    /// Puts the parts together.
    package init(metadata: Metadata<BatchTask>, spec: TaskSpec, status: TaskStatus) {
        (self.metadata, self.spec, self.status) = (metadata, spec, status)
    }
}

/// What a task runs.
package struct TaskSpec: Hashable, Codable, Sendable {
    /// The command.
    package var program: Program
    /// The VM of each attempt. A child's has no files: it gets those of ``root``.
    @Boxed package var machine: MachineSpec
    /// The snapshot that the VM is restored from.
    package var snapshot: SnapshotID?
    /// The pool that the VM is taken from, if that has one.
    package var pool: PoolID?
    /// How it is run.
    package var options: TaskOptions
    /// The tasks that must succeed first.
    @EmptyWhenAbsent package var after: [TaskID] = []
    /// The task that a user submitted, if this is one of its descendants.
    package var root: TaskID?
    /// Its position in its array, from 0.
    package var index: Int?
    /// Whether a user has cancelled it.
    @FalseWhenAbsent package var cancelled = false
    /// Whether it is being deleted.
    @FalseWhenAbsent package var deleting = false

    /// A task without dependencies.
    package init(program: Program, machine: MachineSpec, options: TaskOptions = TaskOptions()) {
        (self.program, self.machine, self.options) = (program, machine, options)
    }

    /// Whether it creates tasks instead of running a command.
    package var hasChildren: Bool { options.count != nil || options.schedule != nil }
    /// Whether it is to end without another attempt.
    package var isAborted: Bool { cancelled || deleting }
}

/// Where a task is in its lifecycle.
package enum TaskPhase: String, Codable, Sendable, CaseIterable {
    /// It waits for other tasks, or for its next attempt.
    case waiting
    /// It waits for its turn, for capacity or for quota.
    case queued
    /// An attempt has a VM, or an array has unfinished tasks.
    case running
    /// It creates tasks on a schedule.
    case scheduled
    case succeeded
    case failed
    case cancelled

    /// Whether only a retry changes it.
    package var isFinal: Bool { self == .succeeded || self == .failed || self == .cancelled }
}

/// What has happened to a task.
package struct TaskStatus: Hashable, Codable, Sendable {
    /// The children of an array or a schedule.
    package struct Children: Hashable, Codable, Sendable {
        /// How many have been created. Those that have no result yet are ``active``.
        package var created = 0
        /// How many have succeeded.
        package var succeeded = 0
        /// How many have failed or were cancelled.
        package var failed = 0
        /// The times at which a schedule created none.
        package var skipped = 0

        /// None.
        package init() {}

        /// How many have no result yet.
        package var active: Int { created - succeeded - failed }
    }

    /// The most attempts that are kept in the record.
    package static let attemptLimit = 32

    /// Where it is in its lifecycle.
    package var phase = TaskPhase.waiting
    /// Why it waits or has failed, as one word in CamelCase.
    package var reason: String?
    /// The same as a sentence.
    package var message: String?
    /// The newest attempts, the oldest first.
    package var attempts: [TaskAttempt] = []
    /// The attempts whose command failed or timed out, since the submission or the last manual retry.
    package var failures = 0
    /// The attempts that were lost or could not start, since then.
    package var infrastructureFailures = 0
    /// Those of ``TaskSpec/after`` that have not succeeded yet.
    @EmptyWhenAbsent package var awaited: [TaskID] = []
    /// Nil unless it is an array or a schedule.
    package var children: Children?
    /// When a schedule creates its next task.
    package var nextRun: Timestamp?
    /// When time alone changes it: the next attempt or run, or the end of its retention.
    package var wakeAt: Timestamp?
    /// When it got its result.
    package var endedAt: Timestamp?

    /// The status of a new task.
    package init() {}

    /// The attempt that has a VM.
    package var openAttempt: TaskAttempt? { attempts.last.flatMap { $0.result == nil ? $0 : nil } }

    /// The status with which a task of a spec begins, or begins again. Earlier attempts stay.
    package func begun(_ spec: TaskSpec, awaiting awaited: [TaskID]) -> TaskStatus {
        var status = TaskStatus()
        (status.attempts, status.awaited) = (attempts, awaited)
        status.children = spec.hasChildren ? Children() : nil
        if awaited.isEmpty, !spec.hasChildren { status.phase = .queued }
        return status
    }

    /// Changes the phase. A result starts the retention, except in an array, which is removed as a whole.
    package mutating func enter(
        _ phase: TaskPhase, of spec: TaskSpec, reason: String? = nil, message: String? = nil, at now: Timestamp
    ) {
        (self.phase, self.reason, self.message, wakeAt) = (phase, reason, message, nil)
        guard phase.isFinal else { return }
        (endedAt, nextRun) = (now, nil)
        if spec.index == nil { wakeAt = now.advanced(by: .milliseconds(spec.options.keepMilliseconds)) }
    }
}

/// How many tasks of a tenant have a VM or wait for one.
package struct TaskCounts: Hashable, Sendable {
    /// Those with an open attempt.
    package var running = 0
    /// Those in the queue.
    package var queued = 0

    /// None.
    package init() {}
}
