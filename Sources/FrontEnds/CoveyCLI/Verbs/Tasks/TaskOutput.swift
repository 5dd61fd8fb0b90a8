internal import CoveyClient
internal import CoveyModel
internal import Glibc
internal import Synchronization

/// Prints the output of tasks, with notes on standard error about waits, retries and gaps.
final class TaskOutput: Sendable {
    private let client: CoveyClient
    private let quiet: Bool
    private let streams: StandardStreams
    private let lastNote = Mutex<String?>(nil)
    private let hasGap = Mutex(false)

    init(_ client: CoveyClient, quiet: Bool) throws {
        (self.client, self.quiet, streams) = (client, quiet, try StandardStreams())
    }

    /// Errors: ``ErrorCode/corrupt`` if some of the output of a task that succeeded could not be printed.
    func checkComplete(_ task: BatchTask) throws(CoveyError) {
        guard task.status.phase == .succeeded, hasGap.withLock({ $0 }) else { return }
        throw CoveyError(
            .corrupt, "task \(task.metadata.name) succeeded, but some of its output was lost",
            remedy: "a log keeps its newest 12 to 16 MiB; write large output to a file and use --collect")
    }

    /// Prints from the newest attempt on until the task has its result; an array's tasks one after the other.
    func follow(_ task: BatchTask) async throws -> BatchTask {
        guard let count = task.spec.options.count else { return try await followAttempts(task) }
        var array = task
        for index in 0..<count {
            if array.status.children?.created ?? 0 <= index {
                array = try await wait(for: array) { $0.status.children?.created ?? 0 > index }
                if array.status.children?.created ?? 0 <= index { break }
            }
            do {
                let child = try await followAttempts(try await client.tasks.get("\(task.metadata.name).\(index)"))
                child.reportMissing()
                if child.status.phase == .failed { note(child, child.status.message) }
            } catch let error as CoveyError where error.code == .notFound { note(task, error.message) }
        }
        return try await client.result(of: array)
    }

    private func followAttempts(_ start: BatchTask) async throws -> BatchTask {
        var (task, next) = (start, start.status.attempts.last?.number ?? 1)
        if !start.status.phase.isFinal, start.status.openAttempt == nil, !start.status.attempts.isEmpty { next += 1 }
        while true {
            let upcoming = { @Sendable [next] (task: BatchTask) in
                task.status.attempts.first { $0.number >= next && $0.node != nil }
            }
            if upcoming(task) == nil, !task.status.phase.isFinal {
                task = try await wait(for: task) { upcoming($0) != nil }
            }
            guard let attempt = upcoming(task) else { return task }
            if attempt.number > 1 { note(task, "attempt \(attempt.number), on node \(attempt.nodeName ?? "")") }
            try await print(attempt, of: task, follow: true)
            next = attempt.number + 1
        }
    }

    private func wait(for task: BatchTask, until holds: @escaping @Sendable (BatchTask) -> Bool) async throws
        -> BatchTask
    {
        try await client.result(of: task) { [self] task in
            if !task.status.phase.isFinal { note(task, task.status.message) }
            return holds(task)
        }
    }

    /// Prints one attempt. With `follow` it outlasts restarts, and gives up on a node only once the attempt has ended.
    func print(_ attempt: TaskAttempt, of task: BatchTask, follow: Bool) async throws {
        let position = Mutex(TaskLogPosition())
        while true {
            do {
                return try await client.reconnecting {
                    try await client.tasks.log(
                        task.metadata.id, attempt: attempt.number, from: position.withLock { $0 }, follow: follow
                    ) { [self] piece in
                        guard let (new, dropped) = position.withLock({ $0.advance(over: piece) }) else { return }
                        if dropped > 0 {
                            hasGap.withLock { $0 = true }
                            Standard.error(
                                "covey: the output is truncated: \(ByteCount(dropped).rounded) were dropped\n")
                        }
                        try await streams.write(
                            new.chunk.stream == .stderr ? STDERR_FILENO : STDOUT_FILENO, new.chunk.bytes)
                    }
                }
            } catch let error as CoveyError where follow && error.code == .unavailable {
                let now = try await client.result(of: task) { _ in true }
                guard now.status.openAttempt?.number == attempt.number else {
                    let result = now.status.attempts.first { $0.number == attempt.number }?.result
                    if result?.outcome == .succeeded { hasGap.withLock { $0 = true } }
                    return Standard.error(
                        "covey: the output of attempt \(attempt.number) is incomplete: \(error.message)\n")
                }
                // No event announces that a node is reachable again. Fencing ends the attempt if it never is.
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func note(_ task: BatchTask, _ message: String?) {
        guard let message, !quiet else { return }
        let isNew = lastNote.withLock { last in
            defer { last = message }
            return last != message
        }
        if isNew { Standard.error("covey: task \(task.metadata.name): \(message)\n") }
    }
}
