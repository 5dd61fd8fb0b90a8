/// How a task is run.
package struct TaskOptions: Hashable, Codable, Sendable {
    /// The most dependencies, and the most collected paths.
    package static let listLimit = 16
    /// The most unfinished tasks of one array or schedule.
    package static let parallelLimit = 1000
    /// How often a task may be lost or fail to start before it fails.
    package static let infrastructureLimit = 5

    /// How long the command may run in each attempt; nil is without a limit.
    package var timeoutMilliseconds: Int64?
    /// How often a command that fails is run again.
    package var retries = 0
    /// The pause before the first retry. It doubles with each one, up to five minutes unless it starts higher.
    package var retryDelayMilliseconds: Int64 = 1000
    /// How long the task is kept once it has its result.
    package var keepMilliseconds: Int64 = 7 * 86_400_000
    /// Absolute paths that are copied out of the VM after the command.
    @EmptyWhenAbsent package var collect: [String] = []
    /// The size of an array; nil is a single task.
    package var count: Int?
    /// The most unfinished tasks of an array; nil is ``parallelLimit``.
    package var parallel: Int?
    /// When it runs; nil is once.
    package var schedule: TaskSchedule?

    /// The defaults.
    package init() {}

    /// Errors: ``ErrorCode/invalid`` naming the option.
    package func check() throws(CoveyError) {
        func check<T: BinaryInteger>(_ value: T?, _ option: String, _ range: ClosedRange<T>, _ text: String? = nil)
            throws(CoveyError)
        {
            guard let value, !range.contains(value) else { return }
            throw CoveyError(
                .invalid, "\(option) is out of range",
                remedy: "use \(text ?? "\(range.lowerBound) to \(range.upperBound)")")
        }
        let month: Int64 = 30 * 86_400_000
        try check(timeoutMilliseconds, "--timeout", 1...month, "1ms to 30d")
        try check(retries, "--retries", 0...20)
        try check(retryDelayMilliseconds, "--retry-delay", 0...86_400_000, "0s to 24h")
        try check(keepMilliseconds, "--keep", 60000...month, "1m to 30d")
        try check(count, "--count", 1...100_000)
        try check(parallel, "--parallel", 1...Self.parallelLimit)
        try check(collect.count, "the number of --collect paths", 0...Self.listLimit)
        if parallel != nil, count == nil {
            throw CoveyError(.invalid, "--parallel limits the tasks of an array", remedy: "add --count N")
        }
        for path in collect where !path.hasPrefix("/") || path.utf8.count > 512 || path.utf8.contains(0) {
            throw CoveyError(
                .invalid, "--collect \(path.prefix(64)) is not an absolute path of at most 512 bytes",
                remedy: "name a file or directory in the VM, such as /out")
        }
    }
}

/// When a task runs again and again.
package struct TaskSchedule: Hashable, Codable, Sendable {
    /// What happens when a run is due and the one before has not finished.
    package enum Overlap: String, Codable, Sendable, CaseIterable {
        /// The new run is left out.
        case skip
        /// Both run.
        case allow
        /// The old run is cancelled, and the new one starts when it has ended.
        case replace
    }

    /// Five fields as in crontab(5), or a name such as `@daily`.
    package var cron: String
    /// A name of the IANA time zone database.
    package var timeZone: String
    /// What happens when runs overlap.
    package var overlap: Overlap

    /// Puts the parts together.
    package init(cron: String, timeZone: String = "UTC", overlap: Overlap = .skip) {
        (self.cron, self.timeZone, self.overlap) = (cron, timeZone, overlap)
    }
}

/// A submission.
package struct TaskRequest: Hashable, Sendable {
    /// The name, the labels, the command and the VM. Its image is empty with ``snapshot`` or ``pool``.
    @Boxed package var machine: MachineRequest
    /// A snapshot's name or id.
    package var snapshot: String?
    /// A pool's name or id.
    package var pool: String?
    /// How it is run.
    package var options = TaskOptions()
    /// The names or ids of the tasks that must succeed first.
    package var after: [String] = []

    /// A single task.
    package init(_ machine: MachineRequest) { self.machine = machine }
}
