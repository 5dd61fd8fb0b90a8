// The states that front ends show. A fork or a migration stops a VM for a moment, and changes none of them.
extension VirtualMachine {
    /// Whether its command is starting or alive, also in saved memory.
    package var isUp: Bool { status.phase != .deleting && (status.suspended != nil || !status.phase.holdsNothing) }

    /// Whether it is paused or suspended, and not for being idle.
    package var isPaused: Bool {
        if isIdleSleeper { return false }
        return status.phase == .paused || status.suspended != nil && status.suspended?.template == nil
    }

    /// Whether it runs or is about to, and nobody has asked it to stop.
    package var isRunningOrStarting: Bool {
        guard spec.wanted == .running else { return false }
        return ![.stopped, .failed].contains(status.phase) || status.suspended?.template != nil
            || spec.startRequest > status.observedStart || pendingMigration != nil
    }
}
