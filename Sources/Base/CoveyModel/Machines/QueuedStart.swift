extension Condition {
    fileprivate static let queued = "Queued"

    /// Says that a VM's start waits for others on its node.
    package static func queuedStart(since now: Timestamp) -> Condition {
        Condition(
            type: .ready, state: .no, reason: queued, message: "its start is queued behind others on its node",
            since: now)
    }
}

extension MachineStatus {
    /// Nil unless the VM's start waits for others on its node.
    package var queuedStart: Condition? { conditions.first { $0.type == .ready && $0.reason == Condition.queued } }
}
