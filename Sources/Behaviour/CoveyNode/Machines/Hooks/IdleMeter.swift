/// Tells how long a machine has not been used, from samples of what it does. A value without a clock.
///
/// It counts as used in the time between two samples where somebody visited it, it used a twentieth of a CPU or more,
/// or 256 bytes a second or more went through its interfaces.
struct IdleMeter: Hashable, Sendable {
    /// The share of one CPU from which on a machine is used.
    static let cpuShare = 0.05
    /// Bytes a second through all interfaces, in both directions, from which on a machine is used.
    static let traffic = 256.0

    /// What a machine has done since its VMM was started.
    struct Sample: Hashable, Sendable {
        /// On the measuring clock.
        var at: Duration
        /// Of all its CPUs, and of its VMM.
        var cpu: Duration
        /// Through all interfaces, in both directions.
        var bytes: UInt64
        /// Visits that go on, and that ever began.
        var visits: MachineVisits.Count
        /// The time that health probes have taken, which is deducted from ``cpu``.
        var probing = Duration.zero
        /// Whether it has had traffic since the last sample, however little.
        var wasContacted = false
    }

    private var last: Sample?
    private var usedAt: Duration
    /// When it is to be looked at next, on the measuring clock.
    private(set) var dueAt: Duration

    /// A meter of a machine that is used now.
    init(at now: Duration) {
        usedAt = now
        dueAt = now
    }

    /// From one sample to the next, for a machine that is stopped after `limit`: a sixth of it, from a second to a minute.
    static func interval(_ limit: Duration) -> Duration { min(max(limit / 6, .seconds(1)), .seconds(60)) }

    /// Takes a sample. Returns for how long the machine has not been used.
    ///
    /// - Parameter window: The shortest time that rates are taken over. A guest counts its CPU time in ticks.
    mutating func take(_ sample: Sample, limit: Duration, window: Duration = .zero) -> Duration {
        if last.map({ IdleMeter.isUsed(from: $0, to: sample, window: window) }) ?? true { usedAt = sample.at }
        last = sample
        let idle = sample.at - usedAt
        // Not later than the end of its idle time, where it is not used until then.
        dueAt = sample.at + min(IdleMeter.interval(limit), max(limit - idle, .seconds(1)))
        return idle
    }

    /// The machine could not be looked at, or stands still: it counts as used.
    mutating func skip(at now: Duration, limit: Duration) {
        last = nil
        usedAt = now
        dueAt = now + IdleMeter.interval(limit)
    }

    /// It is to be looked at now: its idle time has become shorter.
    mutating func hasten(at now: Duration) { dueAt = min(dueAt, now) }

    private static func isUsed(from old: Sample, to new: Sample, window: Duration) -> Bool {
        if new.visits.open > 0 || new.visits.begun != old.visits.begun || new.wasContacted { return true }
        let seconds = max(new.at - old.at, window) / .seconds(1)
        guard seconds > 0 else { return false }
        // Counters that went back are another's.
        guard new.cpu >= old.cpu, new.bytes >= old.bytes else { return true }
        return (new.cpu - old.cpu - (new.probing - old.probing)) / .seconds(1) / seconds >= cpuShare
            || Double(new.bytes - old.bytes) / seconds >= traffic
    }
}
