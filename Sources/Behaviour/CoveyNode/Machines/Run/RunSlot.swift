internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// Holds a VM's current run. The worker writes it, and API calls read it.
final class RunSlot: Sendable {
    struct State {
        var run: ActiveRun?
        /// Whether there is a VMM that could not be adopted.
        var isUnresponsive = false
        /// Whether the next turn first examines the host, as a new daemon would.
        var needsRecovery = true
        /// Until this is true, a nil ``run`` means nothing.
        var hasTriedRecovery = false
        /// Whether the VM was deleted or rebound.
        var isGone = false
        /// Whether the VM has no worker until its next message.
        var isResting = true
        /// Whether a node of the cluster has changed since ``takeNodesChanged()``.
        var haveNodesChanged = false
        /// The hold of a shutdown that could not be stored.
        var unstoredHold: HostHold?
        /// What a shutdown without the store needs to know, as it was last read.
        var lastKnown: (name: String, stopTimeout: Duration, isHighlyAvailable: Bool)?
    }

    /// Notified after each turn, and when the guest becomes usable or unusable.
    let changes = Signal()
    private let current = Mutex(State())

    var state: State { current.withLock { $0 } }

    var presence: RunPresence {
        let state = state
        guard let run = state.run?.state else { return state.isUnresponsive ? .unresponsive : .none }
        return .alive(paused: run.isPaused, unwell: run.isUnhealthy, ending: run.isGoingDown)
    }

    func update(_ change: @Sendable (inout State) -> Void) { current.withLock { change(&$0) } }

    func takeNodesChanged() -> Bool {
        current.withLock { state in
            defer { state.haveNodesChanged = false }
            return state.haveNodesChanged
        }
    }

    /// Releases the run without stopping its VMM.
    func release() async {
        await state.run?.release()
        update { $0.run = nil }
    }
}
