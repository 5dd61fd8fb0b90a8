package import CoveyModel

/// Decides a task's next step from its record and its news. It has no clock and does no I/O.
package struct TaskPlanner: Sendable {
    private let task: BatchTask
    private let now: Timestamp
    private let refusal: CoveyError?
    private var step: TaskStep
    private var options: TaskOptions { task.spec.options }
    private var status: TaskStatus {
        get { step.status }
        set { step.status = newValue }
    }

    /// - Parameter refusal: Why the task cannot get more children now.
    package static func next(_ task: BatchTask, news: [TaskNews], refusal: CoveyError? = nil, now: Timestamp)
        -> TaskStep
    {
        var planner = TaskPlanner(task: task, now: now, refusal: refusal, step: TaskStep(task.status))
        for item in news { planner.hear(item) }
        if planner.status.phase == .running, let result = task.status.attempts.last?.result { planner.judge(result) }
        if !planner.status.phase.isFinal { planner.advance() }
        let status = planner.status
        planner.step.removes = status.phase.isFinal && (task.spec.deleting || status.wakeAt.map { $0 <= now } == true)
        return planner.step
    }

    private mutating func hear(_ news: TaskNews) {
        if news.isChild {
            if news.phase == .succeeded { status.children?.succeeded += 1 } else { status.children?.failed += 1 }
        } else if !status.phase.isFinal, status.awaited.contains(news.sender) {
            status.awaited.removeAll { $0 == news.sender }
            guard news.phase != .succeeded else { return }
            let end = news.phase == .failed ? "has failed" : "was cancelled"
            enter(.failed, "DependencyFailed", "task \(news.name), which it runs after, \(end)")
        }
    }

    private mutating func judge(_ result: AttemptResult) {
        let message = result.message ?? "the command exited with code \(result.exitCode ?? 0)"
        switch result.outcome {
        case .succeeded: enter(.succeeded)
        case .cancelled: enter(.cancelled)
        case .preempted: enter(.waiting)
        case .failed, .timedOut:
            status.failures += 1
            guard status.failures <= options.retries else {
                return enter(.failed, result.outcome == .failed ? "CommandFailed" : "TimedOut", message)
            }
            let first = Duration.milliseconds(options.retryDelayMilliseconds)
            retry(after: Backoff(first: first, ceiling: max(first, .seconds(300))), status.failures, message)
        case .startFailed, .lost:
            status.infrastructureFailures += 1
            guard status.infrastructureFailures < TaskOptions.infrastructureLimit else {
                return enter(.failed, "InfrastructureFailed", message)
            }
            retry(after: Backoff(), status.infrastructureFailures, message)
        }
    }

    private mutating func retry(after backoff: Backoff, _ failures: Int, _ message: String) {
        enter(.waiting, "BackOff", "it will be retried: \(message)")
        status.wakeAt = now.advanced(by: backoff.delay(attempt: failures - 1))
    }

    private mutating func advance() {
        if task.spec.isAborted {
            (step.aborts, status.wakeAt) = (status.openAttempt != nil || status.children?.active ?? 0 > 0, nil)
            if !step.aborts { enter(.cancelled) }
        } else if !status.awaited.isEmpty {
            let count = status.awaited.count
            enter(.waiting, "Dependencies", "it waits for \(count) other task\(count == 1 ? "" : "s")")
        } else if let schedule = options.schedule {
            advance(schedule)
        } else if let count = options.count {
            advance(arrayOf: count)
        } else if status.phase == .waiting, status.wakeAt ?? now <= now {
            enter(.queued)
        }
    }

    private mutating func advance(arrayOf count: Int) {
        let children = status.children ?? .init()
        if children.created == count, children.active == 0 {
            guard children.failed > 0 else { return enter(.succeeded) }
            return enter(.failed, "ChildrenFailed", "\(children.failed) of its \(count) tasks did not succeed")
        }
        enter(.running, refusal.map { _ in "Quota" }, refusal?.message)
        guard refusal == nil else {
            status.wakeAt = now.advanced(by: .seconds(10))
            return
        }
        let room = min(count - children.created, (options.parallel ?? TaskOptions.parallelLimit) - children.active)
        step.continues = room > TaskStep.childLimit
        for index in children.created..<children.created + min(room, TaskStep.childLimit) {
            addChild("\(index)") { spec in
                (spec.index, spec.options.count, spec.options.parallel) = (index, nil, nil)
                spec.program.environment["COVEY_TASK_INDEX"] = "\(index)"
                spec.program.environment["COVEY_TASK_COUNT"] = "\(count)"
            }
        }
    }

    /// Runs that were missed while no controller was up become one.
    private mutating func advance(_ schedule: TaskSchedule) {
        enter(.scheduled)
        if let due = status.nextRun {
            let active = status.children?.active ?? 0
            guard due <= now else {
                status.wakeAt = due
                return
            }
            if active > 0, schedule.overlap == .replace {
                step.aborts = true
                return
            }
            if refusal != nil || active >= (schedule.overlap == .allow ? TaskOptions.parallelLimit : 1) {
                status.children?.skipped += 1
                enter(.scheduled, "Skipped", refusal?.message ?? "the run of \(due) overlapped an earlier one")
            } else {
                let digits = due.description.filter(\.isNumber)
                addChild("\(digits.prefix(8))-\(digits.dropFirst(8).prefix(4))") { $0.options.schedule = nil }
            }
        }
        do {
            status.nextRun = try CronSchedule(schedule).next(after: now)
            status.wakeAt = status.nextRun
        } catch { enter(.scheduled, "InvalidSchedule", error.message) }
    }

    private mutating func addChild(_ suffix: String, _ change: (inout TaskSpec) -> Void) {
        var spec = task.spec
        (spec.root, spec.after, spec.machine.files) = (spec.root ?? task.metadata.id, [], [])
        change(&spec)
        step.children.append(.init(name: "\(task.metadata.name).\(suffix)", spec: spec))
        status.children?.created += 1
    }

    private mutating func enter(_ phase: TaskPhase, _ reason: String? = nil, _ message: String? = nil) {
        status.enter(phase, of: task.spec, reason: reason, message: message, at: now)
    }
}
