internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

extension BatchTask {
    /// Its progress, or why it waits or has failed.
    var detail: String {
        var parts: [String] = []
        if let children = status.children {
            parts.append("\(children.succeeded)\(spec.options.count.map { " of \($0)" } ?? "") succeeded")
            let others = [(children.failed, "failed"), (children.active, "unfinished"), (children.skipped, "skipped")]
            parts += others.filter { $0.0 > 0 }.map { "\($0) \($1)" }
        }
        if let next = status.nextRun { parts.append("next at \(next.inSeconds)") }
        if let message = status.message, status.reason != "ChildrenFailed" { parts.append(message) }
        let unnamed = missing.map(\.path).filter { status.message?.contains($0) != true }
        if !unnamed.isEmpty { parts.append("not collected: \(unnamed.joined(separator: " "))") }
        return parts.isEmpty ? "-" : parts.joined(separator: ", ")
    }

    /// The paths that its last attempt could not collect.
    private var missing: [CollectedPath] { status.attempts.last?.result?.missing ?? [] }

    /// Says on standard error why each missing path was not collected.
    func reportMissing() {
        for file in missing {
            Standard.error("covey: task \(metadata.name): cannot collect \(file.path): \(file.error ?? "")\n")
        }
    }

    /// Returns the exit code for its result, and explains one that is not the command's own.
    func reportResult() -> Int32 {
        reportMissing()
        if status.phase == .succeeded { return 0 }
        let result = ["CommandFailed", "TimedOut"].contains(status.reason) ? status.attempts.last?.result : nil
        if result == nil || result?.message != nil {
            let end = status.phase == .cancelled ? "was cancelled" : "failed: \(status.message ?? "unknown reason")"
            Standard.error("error: task \(metadata.name) \(end)\n")
        }
        if status.phase == .cancelled { return ErrorCode.cancelled.exitCode }
        return result?.exitCode ?? (status.reason == "ChildrenFailed" ? 1 : 125)
    }
}

extension [BatchTask] {
    /// By index, then by age.
    var inOrder: [BatchTask] {
        sorted {
            ($0.spec.index ?? 0, $0.metadata.createdAt, $0.metadata.name) < (
                $1.spec.index ?? 0, $1.metadata.createdAt, $1.metadata.name
            )
        }
    }
}

extension CoveyClient {
    /// A task once it has its result, or earlier once something holds. Errors: ``ErrorCode/notFound`` if it is removed.
    func result(of task: BatchTask, orUntil holds: @escaping @Sendable (BatchTask) -> Bool = { _ in false })
        async throws -> BatchTask
    {
        guard let found = try await tasks.wait(task.metadata.id, until: { holds($0) || $0.status.phase.isFinal })
        else {
            throw CoveyError(.notFound, "task \(task.metadata.name) was deleted")
        }
        return found
    }

    /// Waits for the effect of a stored request; nil if the task is removed.
    func settle(_ task: BatchTask, _ doing: String, until holds: @escaping @Sendable (BatchTask) -> Bool) async throws
        -> BatchTask?
    {
        do {
            return try await withDeadline(.seconds(120), "\(doing) task \(task.metadata.name)") {
                try await tasks.wait(task.metadata.id, until: holds)
            }
        } catch var error as CoveyError where error.code == .deadline {
            error.remedy = "the request is stored, and is still carried out; see covey task ls and covey node ls"
            throw error
        }
    }
}
