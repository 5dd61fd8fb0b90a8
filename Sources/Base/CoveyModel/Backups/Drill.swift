/// A command that has to succeed in the copy that a drill has restored.
package struct DrillCheck: Hashable, Codable, Sendable {
    /// A VM, a service or a Compose service, by its name in the original. Empty if the stack has only one.
    package var member: String
    package var command: [String]

    package init(member: String, command: [String]) {
        self.member = member
        self.command = command
    }
}

/// Periodic drills of a stack's newest backup.
package struct DrillSchedule: Hashable, Codable, Sendable {
    package var everyMilliseconds: Int64
    package var check: DrillCheck?
    /// When it was set.
    package var since: Timestamp

    /// Errors: ``ErrorCode/invalid``.
    package init(every: Duration, check: DrillCheck?, since: Timestamp) throws(CoveyError) {
        guard every >= .seconds(60), every <= .seconds(366 * 86_400) else {
            throw CoveyError(
                .invalid, "--verify-every \(every.text) is out of range", remedy: "use 1m to 366d, such as 7d")
        }
        everyMilliseconds = every.wholeMilliseconds
        self.check = check
        self.since = since
    }

    package var every: Duration { .milliseconds(everyMilliseconds) }
}

/// How a stack's drills have gone.
package struct DrillStatus: Hashable, Codable, Sendable {
    /// When the last one ended.
    package var endedAt: Timestamp?
    /// Why that failed; nil if it passed.
    package var lastError: CoveyError?
    package var passedAt: Timestamp?
    /// The backup that has passed then.
    package var passed: BackupID?

    package init() {}

    package mutating func note(_ result: Result<BackupID, CoveyError>, at now: Timestamp) {
        endedAt = now
        switch result {
        case .failure(let error): lastError = error
        case .success(let backup):
            lastError = nil
            passedAt = now
            passed = backup
        }
    }
}

extension StackRecord {
    private static let drillRetry: Duration = .seconds(3600)
    /// The least time that a drill gets before it is overdue.
    private static let drillGrace: Duration = .seconds(600)

    /// When its next drill is due; nil without a schedule of drills, or before its first backup.
    package func nextDrill(at now: Timestamp) -> Timestamp? {
        guard let every = spec.backups?.drill?.every, spec.restore == nil, unfinished == nil,
            status.backup.scheduledAt != nil
        else { return nil }
        guard let last = status.drill?.endedAt, last <= now else { return now }
        return last.advanced(by: status.drill?.lastError == nil ? every : min(every, Self.drillRetry))
    }

    /// For how long no drill has passed, if that is too long.
    func overdueDrill(at now: Timestamp) -> Duration? {
        guard let drill = spec.backups?.drill else { return nil }
        let limit: Duration = drill.every + max(drill.every, Self.drillGrace)
        return max(drill.since, status.drill?.passedAt ?? drill.since).advanced(by: limit) <= now ? limit : nil
    }
}
