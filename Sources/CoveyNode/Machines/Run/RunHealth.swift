internal import CoveyGuestProtocol
internal import CoveyModel

/// What a worker knows of the health of a run.
struct RunHealth {
    /// What the guest was told to ask in this session; nil before.
    var told: Probe?
    /// Tells the guest.
    var telling: Task<Void, Never>?
    /// Asks the agent again and again whether it is there.
    var pulse: Task<Void, Never>?
    /// The check that ``pulse`` is for.
    var check: HealthCheck?
    /// What the guest has said last; nil before.
    var said: GuestHealth?
    /// How often in a row the agent has not answered.
    var misses = 0
    /// When something of it was written last, on the measuring clock.
    var shownAt: Duration?
    /// Whether there is something to be written.
    var isNews = false
    /// Whether the machine was said not to be well.
    var isUnwell = false

    /// Whether the agent has not answered for so long that the machine is not well.
    var isSilent: Bool { check.map { misses >= $0.probe.failures } ?? false }

    /// Lets the tasks end.
    func cancel() {
        telling?.cancel()
        pulse?.cancel()
    }

    /// Waits until they have.
    func end() async {
        await telling?.value
        await pulse?.value
    }
}
